package conf

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"runtime"
	"strings"
	"unicode"
)

// ServiceCommand is the command that a service runs.
type ServiceCommand struct {
	Entry UnitEntry // ExecStart=
	Words []UnitWord
	// Args are the words with expanded variables and specifiers; the first is the program.
	Args []UnitArgument
}

// ServiceVariable is one variable of a service's environment.
type ServiceVariable struct {
	Value string
	File  string
	// EnvFile reports that File is an environment file, not the unit or one of its drop-ins.
	EnvFile bool
	// Err is why the value is unknown.
	Err error
}

// EnvironmentFile is a file that a service reads.
type EnvironmentFile struct {
	Path     string
	Optional bool // its setting begins with a dash
	Err      error
	// Ignored are its names that are invalid for variables.
	Ignored []string
}

// ResolvedService is a service as systemd starts it.
type ResolvedService struct {
	*Service
	Run      ServiceCommand
	Env      map[string]ServiceVariable
	EnvFiles []EnvironmentFile
}

// environment adds to env, which has systemd's defaults.
func (s *Service) environment(t Tree, sp Specifiers, env map[string]ServiceVariable,
) (map[string]ServiceVariable, []EnvironmentFile) {
	s.addImplied(t, sp, env)
	for _, e := range ListEntries(s.Entries, "Service", "Environment") {
		for _, w := range assignments(e.Value) {
			text, err := sp.Expand(w.Text)
			if err != nil {
				text, _, _ = strings.Cut(w.Text, "=")
				text += "="
			}
			name, value, found := strings.Cut(text, "=")
			if found && validName(name) {
				env[name] = ServiceVariable{Value: value, File: e.File, Err: err}
			}
		}
	}
	files := s.environmentFiles(t, sp)
	for i, f := range files {
		if f.Err != nil {
			continue
		}
		text, err := t.Read(f.Path)
		p := parseEnv(text)
		if err == nil && (p.odd || bytes.IndexByte(text, 0) >= 0) {
			err = ErrNotUTF8
		}
		files[i].Ignored = p.ignored
		if files[i].Err = err; err != nil {
			continue
		}
		for _, a := range p.all {
			env[a.Name] = ServiceVariable{Value: a.Value, File: f.Path, EnvFile: true}
		}
	}
	for _, e := range ListEntries(s.Entries, "Service", "UnsetEnvironment") {
		for _, w := range assignments(e.Value) {
			name, value, found := strings.Cut(w.Text, "=")
			if v, ok := env[name]; ok && (!found || v.Value == value) {
				delete(env, name)
			}
		}
	}
	return env, files
}

func (s *Service) environmentFiles(t Tree, sp Specifiers) []EnvironmentFile {
	var files []EnvironmentFile
	for _, e := range ListEntries(s.Entries, "Service", "EnvironmentFile") {
		name, err := sp.Expand(e.Value)
		if err != nil {
			files = append(files, EnvironmentFile{Path: e.Value, Err: err})
			continue
		}
		name, optional := strings.CutPrefix(name, "-")
		if !path.IsAbs(name) {
			continue
		}
		if !strings.ContainsAny(name, "*?[") {
			files = append(files, EnvironmentFile{Path: path.Clean(name), Optional: optional})
			continue
		}
		for _, match := range t.Glob(name) {
			files = append(files, EnvironmentFile{Path: match, Optional: optional})
		}
	}
	return files
}

// Before returns the valid commands of ExecStartPre=.
func (s *Service) Before(env map[string]ServiceVariable, sp Specifiers) (all [][]UnitArgument) {
	for _, e := range ListEntries(s.Entries, "Service", "ExecStartPre") {
		words, err := UnitWords(strings.TrimLeft(e.Value, "@-:+!|"))
		if err != nil || len(words) == 0 {
			continue
		}
		if args, err := ExpandArguments(words, variableTexts(env), sp, true); err == nil && len(args) > 0 {
			all = append(all, args)
		}
	}
	return all
}

func variableTexts(env map[string]ServiceVariable) map[string]string {
	values := make(map[string]string, len(env))
	for name, v := range env {
		values[name] = v.Value
	}
	return values
}

// errPassed is the error of a variable with the value of systemd's own environment.
var errPassed = errors.New("PassEnvironment= takes it from systemd's own environment")

// ErrNotUTF8 is returned for an environment file that systemd refuses as a whole.
var ErrNotUTF8 = errors.New("systemd refuses the file: it is not UTF-8 text")

// ErrNoCommand is returned for a service without ExecStart=.
var ErrNoCommand = errors.New("the unit has no ExecStart=")

// Command returns the command of ExecStart=. Several commands are an error: a long-running service has one.
func (s *Service) Command(env map[string]ServiceVariable, sp Specifiers) (ServiceCommand, error) {
	for _, e := range s.Entries {
		// An invalid one makes systemd refuse the unit, even if another one overrides it, unless it begins
		// with a dash.
		if _, err := UnitWords(e.Value); err != nil && e.Section == "Service" && e.Name == "ExecStart" &&
			!strings.HasPrefix(e.Value, "-") {
			return ServiceCommand{Entry: e}, fmt.Errorf("ExecStart= in %s: %w", e.File, err)
		}
	}
	list := ListEntries(s.Entries, "Service", "ExecStart")
	if len(list) == 0 {
		return ServiceCommand{}, ErrNoCommand
	}
	if len(list) > 1 {
		return ServiceCommand{}, fmt.Errorf("the unit has %d ExecStart=", len(list))
	}
	c := ServiceCommand{Entry: list[0]}
	words, err := UnitWords(list[0].Value)
	if err != nil || len(words) == 0 {
		return c, fmt.Errorf("ExecStart= in %s: %w", c.Entry.File, err)
	}
	prefix := words[0].Text[:len(words[0].Text)-len(strings.TrimLeft(words[0].Text, "@-:+!|"))]
	words[0].Text = words[0].Text[len(prefix):]
	c.Words = words
	for _, w := range words {
		if w.Text == ";" {
			return c, errors.New("ExecStart= has several commands")
		}
	}
	if strings.Contains(prefix, "@") && len(words) > 1 {
		words = append(words[:1:1], words[2:]...) // the second is argv[0]
	}
	if c.Args, err = ExpandArguments(words, variableTexts(env), sp, !strings.Contains(prefix, ":")); err != nil {
		return c, fmt.Errorf("ExecStart= in %s: %w", c.Entry.File, err)
	}
	if len(c.Args) == 0 || c.Args[0].Text == "" {
		return c, errors.New("ExecStart= has no program")
	}
	return c, nil
}

// ownDirectories are the settings by which systemd creates directories for a service, with the variable that
// names them and their parent.
var ownDirectories = []struct{ setting, variable, below string }{
	{"RuntimeDirectory", "RUNTIME_DIRECTORY", "/run"},
	{"StateDirectory", "STATE_DIRECTORY", "/var/lib"},
	{"CacheDirectory", "CACHE_DIRECTORY", "/var/cache"},
	{"LogsDirectory", "LOGS_DIRECTORY", "/var/log"},
	{"ConfigurationDirectory", "CONFIGURATION_DIRECTORY", "/etc"},
}

// defaultEnvironment returns the variables that systemd gives to every service.
func defaultEnvironment(t Tree) map[string]ServiceVariable {
	env := map[string]ServiceVariable{}
	files := append([]string{"/etc/systemd/system.conf"}, t.Glob("/etc/systemd/system.conf.d/*.conf")...)
	for _, file := range files {
		text, err := t.Read(file)
		if err != nil {
			continue
		}
		for _, e := range ListEntries(ParseUnit(text), "Manager", "DefaultEnvironment") {
			for _, w := range assignments(e.Value) {
				if name, value, found := strings.Cut(w.Text, "="); found && validName(name) {
					env[name] = ServiceVariable{Value: value, File: file}
				}
			}
		}
	}
	return env
}

// addImplied adds the variables that systemd sets by itself. Environment= and EnvironmentFile= override them.
func (s *Service) addImplied(t Tree, sp Specifiers, env map[string]ServiceVariable) {
	if user, err := sp.Expand(LastValue(s.Entries, "Service", "User")); err == nil && user != "" {
		name := ServiceVariable{Value: user, File: s.Path}
		env["USER"], env["LOGNAME"] = name, name
		if home := HomeDir(t, user); home != "" {
			env["HOME"] = ServiceVariable{Value: home, File: s.Path}
		}
	}
	for _, d := range ownDirectories {
		var dirs []string
		for _, e := range ListEntries(s.Entries, "Service", d.setting) {
			words, _ := UnitWords(e.Value)
			for _, w := range words {
				name, _, _ := strings.Cut(w.Text, ":") // a link to it follows
				if name, err := sp.Expand(name); err == nil {
					dirs = append(dirs, path.Join(d.below, name))
				}
			}
		}
		if dirs != nil {
			env[d.variable] = ServiceVariable{Value: strings.Join(dirs, ":"), File: s.Path}
		}
	}
	for _, e := range ListEntries(s.Entries, "Service", "PassEnvironment") {
		for name := range strings.FieldsSeq(e.Value) {
			if _, known := env[name]; !known {
				env[name] = ServiceVariable{File: e.File, Err: errPassed}
			}
		}
	}
}

// HomeDir returns the home directory of a user in /etc/passwd, or "".
func HomeDir(t Tree, user string) string {
	text, _ := t.Read("/etc/passwd")
	for line := range strings.Lines(string(text)) {
		if f := strings.Split(line, ":"); len(f) > 5 && (f[0] == user || f[2] == user) {
			return f[5]
		}
	}
	return ""
}

// Specifiers are the values of % and a letter in a unit.
type Specifiers map[byte]string

// NewSpecifiers returns those of a system unit.
func NewSpecifiers(unit, hostname string) Specifiers {
	name, _, _ := strings.Cut(unit, ".service")
	prefix, instance, _ := strings.Cut(name, "@")
	short, _, _ := strings.Cut(hostname, ".")
	last := prefix[strings.LastIndexByte(prefix, '-')+1:]
	file := instance
	if file == "" {
		file = prefix
	}
	return Specifiers{
		'f': "/" + strings.TrimPrefix(unescapeName(file), "/"), 'j': last, 'J': unescapeName(last),
		'd': "/run/credentials/" + unit, 'D': "/usr/share",
		'%': "%", 'n': unit, 'N': name, 'p': prefix, 'P': unescapeName(prefix), 'i': instance,
		'I': unescapeName(instance), 'H': hostname, 'l': short,
		't': "/run", 'S': "/var/lib", 'C': "/var/cache", 'L': "/var/log", 'E': "/etc", 'T': "/tmp",
		'V': "/var/tmp", 'u': "root", 'U': "0", 'g': "root", 'G': "0",
		'h': "/root", 's': "/bin/bash",
	}
}

// MachineSpecifiers returns the specifiers that a machine's files define. Others are unknown.
func MachineSpecifiers(t Tree) Specifiers {
	s := Specifiers{}
	for letter, file := range map[byte]string{
		'm': "/etc/machine-id", 'b': "/proc/sys/kernel/random/boot_id",
		'v': "/proc/sys/kernel/osrelease",
	} {
		if text, err := t.Read(file); err == nil && len(strings.TrimSpace(string(text))) > 0 {
			s[letter] = strings.TrimSpace(string(text))
		}
	}
	if id := strings.ReplaceAll(s['b'], "-", ""); id != "" {
		s['b'] = id
	}
	for _, file := range []string{"/etc/os-release", "/usr/lib/os-release"} {
		text, err := t.Read(file)
		if err != nil {
			continue
		}
		release := map[string]string{}
		for _, a := range EnvFile(text) {
			release[a.Name] = a.Value
		}
		for letter, name := range map[byte]string{
			'o': "ID", 'w': "VERSION_ID", 'B': "BUILD_ID",
			'W': "VARIANT_ID", 'M': "IMAGE_ID", 'A': "IMAGE_VERSION",
		} {
			s[letter] = release[name]
		}
		break
	}
	if name, ok := map[string]string{
		"amd64": "x86-64", "386": "x86", "arm64": "arm64", "arm": "arm",
		"ppc64le": "ppc64-le", "s390x": "s390x", "riscv64": "riscv64",
	}[runtime.GOARCH]; ok {
		s['a'] = name
	}
	return s
}

// With adds specifiers, and returns s.
func (s Specifiers) With(more Specifiers) Specifiers {
	maps.Copy(s, more)
	return s
}

// unescapeName reverses systemd-escape(1) without --path: dashes are slashes, \xHH are bytes.
func unescapeName(s string) string {
	var out strings.Builder
	for i := 0; i < len(s); {
		switch s[i] {
		case '-':
			out.WriteByte('/')
			i++
		case '\\':
			n, _ := unescape(&out, s[i:])
			i += n
		default:
			out.WriteByte(s[i])
			i++
		}
	}
	return out.String()
}

var specifier = regexp.MustCompile(`%[ -~]`)

// Expand replaces specifiers by their values. An unknown one is an error: its value depends on more than
// files.
func (s Specifiers) Expand(text string) (_ string, err error) {
	text = specifier.ReplaceAllStringFunc(text, func(found string) string {
		value, ok := s[found[1]]
		switch {
		case ok:
			return value
		case unicode.IsLetter(rune(found[1])):
			err = fmt.Errorf("unknown specifier %s", found)
		}
		return found
	})
	return text, err
}

// UnitArgument is one argument of a command line.
type UnitArgument struct {
	Text string
	Word UnitWord // its origin; one $VARIABLE can give several arguments
	// Variables are the names of the variables in it.
	Variables []string
	// Part is its position in the value of a $VARIABLE that is a separate word.
	Part *UnitWord
}

// ExpandArguments expands variables in a command line's words: ${A} anywhere, and $A as a separate word,
// which is split. With the prefix ":" nothing is expanded.
func ExpandArguments(words []UnitWord, env map[string]string, s Specifiers, expand bool,
) ([]UnitArgument, error) {
	var args []UnitArgument
	for _, w := range words {
		text, err := s.Expand(w.Text)
		if err != nil {
			return nil, err
		}
		if !expand {
			args = append(args, UnitArgument{Text: text, Word: w})
			continue
		}
		if text != "" && text[0] == '$' && (len(text) == 1 || text[1] != '{' && text[1] != '$') {
			for _, part := range variableWords(env[text[1:]]) {
				args = append(args, UnitArgument{
					Text: part.Text, Word: w, Variables: []string{text[1:]},
					Part: &part,
				})
			}
			continue
		}
		text, used := expandBraces(text, env)
		args = append(args, UnitArgument{Text: text, Word: w, Variables: used})
	}
	return args, nil
}

var inBraces = regexp.MustCompile(`\$(\$|\{[^}]*\}?)`)

// expandBraces expands ${A}, and $$ to one dollar. After an unclosed brace, systemd expands nothing.
func expandBraces(text string, env map[string]string) (_ string, used []string) {
	text = inBraces.ReplaceAllStringFunc(text, func(found string) string {
		if found == "$$" {
			return "$"
		}
		if !strings.HasSuffix(found, "}") {
			return found
		}
		name := found[2 : len(found)-1]
		used = append(used, name)
		return env[name]
	})
	return text, used
}
