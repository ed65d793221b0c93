package conf

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"strings"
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
