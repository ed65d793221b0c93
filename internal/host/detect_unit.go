package host

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/host/cmdline"
	"etcd-steward/internal/host/conf"
)

// maxServices bounds how many units are read.
const maxServices = 4096

func (f *finder) findUnits() {
	names := conf.Services(f.Tree)
	index := conf.NewUnitIndex(f.Tree)
	for _, name := range names[:min(len(names), maxServices)] {
		s, err := index.Load(name)
		switch {
		case err == nil:
			f.addUnit(index, s)
		case conf.IsMissing(err) && s.Path == "":
		case isEtcdService(s) || cmdline.IsProgram(strings.TrimSuffix(name, ".service")):
			files := s.Files()
			f.noteProblem(files[len(files)-1], err)
		}
	}
}

// addUnit adds a unit if it runs one of the programs.
func (f *finder) addUnit(index *conf.UnitIndex, s *conf.Service) {
	sp := conf.NewSpecifiers(s.Name, f.m.Hostname).With(f.specifiers).With(conf.Specifiers{
		'y': s.Path, 'Y': path.Dir(s.Path),
	})
	env, envFiles := index.Environment(s, sp)
	command, err := s.Command(env, sp)
	if err != nil {
		f.noteUnit(s, err)
		return
	}
	w := Workload{
		Name: strings.TrimSuffix(s.Name, ".service"), Kind: Unit, Unit: s.Name,
		Held: s.Masked || isHeld(s),
		User: conf.LastValue(s.Entries, "Service", "User"), Group: conf.LastValue(s.Entries, "Service", "Group"),
		Service: &conf.ResolvedService{Service: s, Run: command, Env: env, EnvFiles: envFiles},
	}
	p := cmdline.Process{Files: s.Files()}
	l := cmdline.Launch{Given: conf.Given{Env: conf.Settings{}}}
	for name, v := range env {
		l.Env[name] = unitVariable(name, v)
	}
	l.Args = unitArguments(w.Service, l.Env)
	l.Dir, l.DirUnclear = workingDir(f.Tree, s, sp)
	for _, before := range s.Before(env, sp) {
		p.Before = append(p.Before, conf.FromScript(s.Path, argumentTexts(before)))
	}
	all, err := f.Follow(p, l)
	if err == nil && len(all) == 0 {
		program := command.Args[0].Text
		err = errors.New("unknown program " + program)
		script := cmdline.IsShell(cmdline.ProgramOf(program)) &&
			conf.LastValue(s.Entries, "Service", "Type") == "oneshot"
		if (!isEtcdService(s) || script) && !wrapsEtcd(argumentTexts(command.Args[1:])) {
			return
		}
	}
	if err != nil {
		f.noteUnit(s, err)
		return
	}
	f.checkEnvironment(w.Service, all)
	var written []string
	for _, args := range append(p.Before, l.Args) {
		own := l
		own.Args = args
		written = append(written, f.WrittenFiles(p, own)...)
	}
	for _, one := range all {
		one.Written = written
		own := w
		own.Name = cmp.Or(one.ComposeService, w.Name)
		f.addProcess(own, one)
	}
}

// HoldCondition is the file that the drop-in of a held unit demands. It never exists.
const HoldCondition = "/run/steward/no-longer-held"

func isHeld(s *conf.Service) bool {
	return slices.ContainsFunc(conf.ListEntries(s.Entries, "Unit", "AssertPathExists"),
		func(e conf.UnitEntry) bool { return e.Value == HoldCondition })
}

func argumentTexts(args []conf.UnitArgument) []string {
	all := make([]string, 0, len(args))
	for _, a := range args {
		all = append(all, a.Text)
	}
	return all
}

// checkEnvironment notes variables and files of a unit that are unclear or cannot be read.
func (f *finder) checkEnvironment(s *conf.ResolvedService, all []cmdline.Process) {
	for _, name := range slices.Sorted(maps.Keys(s.Env)) {
		v := s.Env[name]
		if v.Err != nil {
			f.noteProblem(v.File, fmt.Errorf("Environment=%s: %w", name, v.Err)) //nolint:staticcheck // systemd's spelling
		}
		if at := strings.Index(v.Value, " #"); at > 0 && v.EnvFile && strings.HasPrefix(name, "ETCD_") &&
			len(all) > 0 {
			f.noteProblem(v.File, fmt.Errorf("%s ends with %q: systemd does not strip comments after a value",
				name, v.Value[at:]))
		}
	}
	for i := range all {
		p := &all[i]
		own := len(s.Files())
		later := p.Files[own:]
		p.Files = p.Files[:own:own]
		for _, file := range s.EnvFiles {
			if file.Err == nil {
				p.AddFiles(file.Path)
				f.checkIgnored(file)
			} else if !file.Optional || !conf.IsMissing(file.Err) {
				f.NoteUnread(p, file.Path, file.Err)
			}
		}
		p.AddFiles(later...)
	}
}

// checkIgnored notes etcd's variables in a file that systemd ignores.
func (f *finder) checkIgnored(file conf.EnvironmentFile) {
	for _, name := range file.Ignored {
		if bare, marked := strings.CutPrefix(name, "\ufeff"); marked && strings.HasPrefix(bare, "ETCD") {
			f.noteProblem(file.Path, fmt.Errorf(
				"systemd ignores %s, which follows a byte-order mark: save the file without the mark", bare))
		} else if strings.Contains(name, "ETCD_") {
			f.noteProblem(file.Path, fmt.Errorf(
				"systemd ignores the line that sets %q: write it as NAME=VALUE",
				name))
		}
	}
}

func unitVariable(name string, v conf.ServiceVariable) conf.Setting {
	s := conf.Setting{
		Value: v.Value, Source: v.File, Origin: conf.Origin{Kind: conf.InEnvironment, Name: name},
	}
	if v.EnvFile {
		s.Origin.Kind = conf.InEnvFile
	}
	if v.Err != nil {
		s.Value, s.Unclear = "", v.Err.Error()
	}
	return s
}

// workingDir returns the working directory of a unit's process, or why it is unknown.
func workingDir(t conf.Tree, s *conf.Service, sp conf.Specifiers) (dir, unclear string) {
	dir, err := sp.Expand(strings.TrimPrefix(conf.LastValue(s.Entries, "Service", "WorkingDirectory"), "-"))
	switch {
	case err != nil:
		return "/", err.Error()
	case dir == "~":
		user := conf.LastValue(s.Entries, "Service", "User")
		if user == "" {
			user = "root"
		}
		if home := conf.HomeDir(t, user); home != "" {
			return home, ""
		}
		return "/", "WorkingDirectory=~"
	case !path.IsAbs(dir):
		return "/", ""
	}
	return path.Clean(dir), ""
}

// noteUnit notes a unit with an error if it seems to run one of the programs.
func (f *finder) noteUnit(s *conf.Service, err error) {
	var about *cmdline.EtcdError
	program := programIn(s)
	switch {
	case isEtcdService(s), program == "etcd", program == "" && errors.As(err, &about) &&
		!cmdline.IsHelper(s.Name):
		f.noteMissed(s.Name, s.Path, err)
	case program != "":
		f.noteProblem(s.Path, err)
	}
}

// programIn returns the first word of a unit's command that is one of the programs.
func programIn(s *conf.Service) string {
	for _, e := range conf.ListEntries(s.Entries, "Service", "ExecStart") {
		for _, word := range strings.FieldsFunc(e.Value,
			func(r rune) bool { return strings.ContainsRune(" \t'\"", r) }) {
			name := cmdline.ProgramOf(strings.TrimLeft(word, "@-:+!|"))
			if cmdline.IsProgram(name) && (name != "etcd" || !cmdline.IsHelper(s.Name)) {
				return name
			}
		}
	}
	return ""
}

// isEtcdService reports whether a service is named as an etcd, and keeps running.
func isEtcdService(s *conf.Service) bool {
	return cmdline.NamedEtcd(s.Name) && (conf.LastValue(s.Entries, "Service", "Type") != "oneshot" ||
		conf.LastValue(s.Entries, "Service", "RemainAfterExit") != "")
}

// wrapsEtcd reports whether a command seems to run etcd by another program.
func wrapsEtcd(words []string) bool {
	return cmdline.HasEtcdFlags(strings.Join(words, " ")) || slices.ContainsFunc(words, cmdline.InBin)
}

// unitArguments returns the arguments of ExecStart= with their origins. That of --flag=${VARIABLE} is the
// variable's.
func unitArguments(s *conf.ResolvedService, env conf.Settings) []conf.Argument {
	absent := "" // an environment file without which systemd does not start the unit
	for _, file := range s.EnvFiles {
		if file.Err != nil && (!file.Optional || !conf.IsMissing(file.Err)) {
			absent = file.Path
		}
	}
	args := make([]conf.Argument, 0, len(s.Run.Args))
	for i, a := range s.Run.Args {
		arg := conf.Argument{
			Text: a.Text, Source: s.Run.Entry.File,
			Origin: conf.Origin{Kind: conf.InCommand, Word: a.Word, Index: i},
		}
		for _, name := range a.Variables {
			if v, ok := env[name]; v.Unclear != "" {
				arg.Unclear = v.Unclear
			} else if !ok && absent != "" {
				arg.Unclear = "$" + name + ", which is not set while " + absent + " cannot be read"
			}
		}
		if len(a.Variables) > 0 {
			name := a.Variables[0]
			arg.Origin.Kind, arg.Origin.Name, arg.Origin.Part = conf.InVariable, name, a.Part
			if v, ok := env[name]; ok {
				arg.Source = v.Source
				value := a.Word.Text
				if _, after, found := strings.Cut(value, "="); found {
					value = after
				}
				if value == "${"+name+"}" {
					arg.Origin = v.Origin
				}
			}
		}
		args = append(args, arg)
	}
	return args
}
