package control

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// dropInName sorts after the names that people and packages use: systemd reads it last.
const dropInName = "zz-steward.conf"

// unitEdit collects changes to a unit: new texts of files, and the drop-in.
type unitEdit struct {
	editor
	w     *host.Workload
	texts map[string][]byte // by path
	// The content of the drop-in.
	env   map[string]string
	unset map[string]bool
	exec  string // "" does not override the command
	other []conf.UnitEntry
	dirty bool
}

func newUnitEdit(ed editor, w *host.Workload) (*unitEdit, error) {
	u := &unitEdit{
		editor: ed, w: w, texts: map[string][]byte{}, env: map[string]string{},
		unset: map[string]bool{},
	}
	text, err := readFile(ed.Machine, dropInPath(w.Unit, dropInName))
	if err != nil {
		return nil, err
	}
	sp := conf.NewSpecifiers(w.Unit, "")
	for _, e := range conf.ParseUnit(text) {
		words, _ := conf.UnitWords(e.Value)
		switch {
		case e.Section == "Service" && e.Name == "Environment":
			for _, word := range words {
				text, err := sp.Expand(word.Text)
				if name, value, ok := strings.Cut(text, "="); ok && err == nil {
					u.env[name] = value
				}
			}
		case e.Section == "Service" && e.Name == "UnsetEnvironment":
			for _, word := range words {
				u.unset[word.Text] = true
			}
		case e.Section == "Service" && e.Name == "ExecStart":
			u.exec = e.Value
		default:
			u.other = append(u.other, e)
		}
	}
	return u, nil
}

// setFlag changes one flag where it is written.
func (u *unitEdit) setFlag(flag string, s conf.Setting, value string) error {
	if name := conf.FlagVariable(flag); u.w.Program == "etcd" && value != "" && u.unset[name] {
		delete(u.unset, name)
		u.dirty = true
	}
	switch s.Origin.Kind {
	case conf.InEnvFile, conf.InPlainFile:
		return u.setVariable(s.Source, s.Origin.Name, value, s.Origin.Kind == conf.InPlainFile)
	case conf.InEnvironment:
		u.setEnvironment(s.Origin.Name, value)
		return nil
	case conf.InCommand:
		return u.setInCommand(flag, s.Origin, value)
	case conf.InVariable:
		return u.setInVariable(flag, s, value)
	case conf.InScript:
		return refuseScript(flag, s.Source)
	}
	return u.addFlag(flag, value)
}

// addFlag adds a setting that is written nowhere yet. Only an etcd reads variables named after its flags.
func (u *unitEdit) addFlag(flag, value string) error {
	name := conf.FlagVariable(flag)
	switch {
	case value == "":
		return nil
	case u.w.Container && len(u.w.PlainFiles) > 0 && u.w.Program == "etcd":
		return u.setVariable(u.w.PlainFiles[0], name, value, true)
	case (u.w.Container || u.w.Program != "etcd") && u.w.Fixed:
		return refuseScript(flag, u.w.File())
	case u.w.Container || u.w.Program != "etcd":
		u.setExec(u.w.Service.Run.Entry.Value + " " + conf.QuoteUnitWord("--"+flag+"="+value, true))
		return nil
	case u.settingsFile() != "":
		return u.setVariable(u.settingsFile(), name, value, false)
	}
	u.setEnvironment(name, value)
	return nil
}

// settingsFile returns the environment file for new settings: the last one that sets variables, else the last
// one.
func (u *unitEdit) settingsFile() string {
	best, last := "", ""
	for _, f := range u.w.Service.EnvFiles {
		last = f.Path
		for _, v := range u.w.Service.Env {
			if v.EnvFile && v.File == f.Path {
				best = f.Path
			}
		}
	}
	if best != "" {
		return best
	}
	return last
}

func (u *unitEdit) setEnvironment(name, value string) {
	if value == "" {
		delete(u.env, name)
		u.unset[name] = true
	} else {
		u.env[name] = value
	}
	u.dirty = true
}

func (u *unitEdit) setExec(command string) {
	u.exec = command
	u.w.Service.Run.Entry.Value = command // the next flag is added to it
	u.dirty = true
}

func (u *unitEdit) setVariable(file, name, value string, plain bool) error {
	text, ok := u.texts[file]
	if !ok {
		var err error
		if text, err = readFile(u.Machine, file); err != nil {
			return err
		}
	}
	u.texts[file] = setVariable(text, name, value, plain)
	return nil
}

// setVariable changes the last assignment of a variable in the text of an environment file, or appends one.
// An empty value removes all its assignments. plain is for a file that a container runtime reads.
func setVariable(text []byte, name, value string, plain bool) []byte {
	parse, line := conf.EnvFile, conf.EnvLine(name, value)
	if plain {
		parse, line = conf.PlainEnvFile, name+"="+value
	}
	for _, a := range slices.Backward(parse(text)) {
		switch {
		case a.Name != name:
		case value != "":
			return slices.Concat(text[:a.Start], []byte(line), text[a.End:])
		default:
			start, _ := conf.LineAt(text, a.Start)
			_, end := conf.LineAt(text, a.End)
			if len(bytes.TrimSpace(text[start:a.Start])) > 0 {
				start = a.Start
			}
			text = slices.Concat(text[:start], text[end:])
		}
	}
	if value == "" {
		return text
	}
	return conf.InsertLine(text, len(text), line)
}

// setInCommand changes a flag that is a word of ExecStart= itself.
func (u *unitEdit) setInCommand(flag string, at conf.Origin, value string) error {
	command := u.w.Service.Run.Entry.Value
	words, err := conf.UnitWords(command)
	if err != nil {
		return fmt.Errorf("ExecStart=: %w", err)
	}
	found := -1
	for i, now := range words {
		if now.Text == at.Word.Text && (found < 0 || now.Start == at.Word.Start ||
			words[found].Start != at.Word.Start) {
			found = i
		}
	}
	if found < 0 || at.Next > 0 && (found+1 == len(words) || words[found+1].Text != at.NextWord.Text) {
		return errMoved
	}
	start, end := words[found].Start, words[found].End
	if at.Next > 0 {
		end = words[found+1].End
	}
	fresh := ""
	if value != "" {
		fresh = conf.QuoteUnitWord("--"+flag+"="+value, true)
	}
	u.setExec(strings.TrimRight(command[:start]+fresh+command[end:], " "))
	return nil
}

// errMoved is returned if an earlier change moved the word. The next round finds it.
var errMoved = errors.New("the word has moved")

// setInVariable changes a flag in the value of a variable that ExecStart= uses.
func (u *unitEdit) setInVariable(flag string, s conf.Setting, value string) error {
	name, part := s.Origin.Name, s.Origin.Part
	v, ok := u.w.Service.Env[name]
	if part == nil || !ok {
		return fail.Refused(fmt.Errorf("%s is composed of variables in %s, which is not rewritten", flag,
			s.Source), "change it by hand, then repeat the command")
	}
	fresh := ""
	if value != "" {
		fresh = conf.QuoteUnitWord("--"+flag+"="+value, false)
		fresh = strings.ReplaceAll(fresh, "%%", "%") // no specifiers in a variable's value
	}
	text := strings.TrimSpace(v.Value[:part.Start] + fresh + v.Value[part.End:])
	if v.EnvFile {
		return u.setVariable(v.File, name, text, false)
	}
	u.env[name] = text
	u.dirty = true
	return nil
}

func (u *unitEdit) dropIn() []byte {
	var b bytes.Buffer
	b.WriteString("# Written by steward. Previous versions are beside it, with .steward- in their names.\n")
	section := ""
	for _, e := range u.other {
		if e.Section != section {
			section = e.Section
			fmt.Fprintf(&b, "[%s]\n", section)
		}
		fmt.Fprintf(&b, "%s=%s\n", e.Name, e.Value)
	}
	b.WriteString("[Service]\n")
	for _, name := range slices.Sorted(maps.Keys(u.env)) {
		fmt.Fprintf(&b, "Environment=%s\n", conf.QuoteUnitWord(name+"="+u.env[name], false))
	}
	for _, name := range slices.Sorted(maps.Keys(u.unset)) {
		if _, set := u.env[name]; !set {
			fmt.Fprintf(&b, "UnsetEnvironment=%s\n", name)
		}
	}
	if u.exec != "" {
		fmt.Fprintf(&b, "ExecStart=\nExecStart=%s\n", u.exec)
	}
	return b.Bytes()
}

func (u *unitEdit) write() error {
	for _, file := range slices.Sorted(maps.Keys(u.texts)) {
		if err := u.replaceFile(file, u.texts[file], 0o640); err != nil {
			return err
		}
	}
	if !u.dirty {
		return nil
	}
	return u.replaceFile(dropInPath(u.w.Unit, dropInName), u.dropIn(), 0o644)
}
