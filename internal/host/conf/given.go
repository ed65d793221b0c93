package conf

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Given is a process's command line, environment and working directory.
type Given struct {
	Args []Argument
	Env  Settings // by the names of variables
	// Doubt is why other variables may be set as well; "" if none are.
	Doubt string
	// Dir is the working directory; DirUnclear is why it is unknown.
	Dir, DirUnclear string
}

// EtcdFlags parses arguments as etcd does.
func EtcdFlags(args []Argument) Settings {
	flags, _, _ := parseFlags(args, isToggle)
	return flags
}

// KubeFlags parses the arguments of a Kubernetes program. A flag that no value follows is taken for a
// boolean.
func KubeFlags(args []Argument) Settings {
	flags, _, _ := parseFlags(args, func(_, next string) bool {
		return next == "" || strings.HasPrefix(next, "-")
	})
	return flags
}

// isToggle reports whether a flag takes no value from the next word. An unknown flag of a newer etcd does not
// take another flag for its value either.
func isToggle(name, next string) bool {
	return toggleFlags[name] || !needsValue(name) && strings.HasPrefix(next, "--")
}

// needsValue reports whether a flag is known to be no boolean.
func needsValue(name string) bool {
	return numberFlags[name] || listFlags[name] || slices.Contains(VitalSettings, name) ||
		strings.HasSuffix(name, "-file") || strings.HasSuffix(name, "-urls")
}

// parseFlags reads flags as Go's flag package does: up to the first other word. doubt is why there may be
// more flags: an unclear word can be any.
func parseFlags(args []Argument, toggle func(name, next string) bool) (flags Settings, rest []Argument,
	doubt string,
) {
	flags = Settings{}
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg.Unclear != "" && (arg.Many || !strings.Contains(arg.Text, "=")) {
			doubt = arg.Unclear
			flags.obscure(doubt) // the last one counts
			continue
		}
		name := strings.TrimPrefix(strings.TrimPrefix(arg.Text, "-"), "-")
		if arg.Text == name || name == "" || name[0] == '-' || name[0] == '=' {
			return flags, args[i:], doubt
		}
		s := Setting{Source: arg.Source, Origin: arg.Origin, Unclear: arg.Unclear}
		name, value, found := strings.Cut(name, "=")
		next := Argument{}
		if i+1 < len(args) {
			next = args[i+1]
		}
		switch {
		case found:
			s.Value = value
		case toggle(name, next.Text), i+1 == len(args) && !needsValue(name):
			s.Value = "true"
		case i+1 == len(args):
			return flags, args[i:], doubt
		default:
			i++
			s.takeNext(next)
		}
		if s.Unclear != "" {
			s.Value = ""
		}
		_, s.Origin.Repeated = flags[name]
		flags[name] = s
	}
	return flags, nil, doubt
}

// takeNext makes the next argument the value.
func (s *Setting) takeNext(next Argument) {
	s.Value, s.Unclear = next.Text, next.Unclear
	s.Origin.Next, s.Origin.NextWord = next.Origin.Index, next.Origin.Word
	switch kind := next.Origin.Kind; {
	case kind == InEnvFile || kind == InPlainFile || kind == InEnvironment:
		s.Origin, s.Source = next.Origin, next.Source
	case s.Origin.Part != nil && next.Origin.Part != nil && s.Origin.Word.Start == next.Origin.Word.Start:
		both := *s.Origin.Part // neighbours in one variable
		both.End = next.Origin.Part.End
		s.Origin.Part = &both
	case kind != s.Origin.Kind || s.Origin.Part != nil:
		s.Origin.Part, s.Origin.Kind = nil, InVariable // the flag here, its value there
	}
}

// obscure marks all settings as unclear.
func (s Settings) obscure(why string) {
	for name, now := range s {
		now.Value, now.Unclear = "", why
		s[name] = now
	}
}

// Shadowed returns the flags that variables set as well, even to nothing: etcd 3.4 and later refuse to start.
func (g Given) Shadowed() []string {
	flags := EtcdFlags(g.Args)
	maps.DeleteFunc(flags, func(flag string, _ Setting) bool {
		_, set := g.Env[FlagVariable(flag)]
		return !set
	})
	return slices.Sorted(maps.Keys(flags))
}

// Settings returns the settings that etcd uses: those of a config file alone, else flags before non-empty
// variables. read returns the settings in the config file, by its path as the process sees it.
func (g Given) Settings(read func(path string) (Settings, error)) (settings, ignored Settings, err error) {
	flags, rest, doubt := parseFlags(g.Args, isToggle)
	if len(rest) > 0 {
		return flags, nil, strayArgument(rest[0].Text)
	}
	all := Settings{}
	for name, s := range g.Env {
		if flag := FlagOfVariable(name); flag != "" && (s.Value != "" || s.Unclear != "") {
			if s.Unclear != "" {
				s.Value = ""
			}
			all[flag] = s
		}
	}
	if doubt != "" {
		all.obscure(doubt) // a flag wins over a variable
	}
	maps.Copy(all, flags)
	config := all["config-file"]
	if config.Unclear != "" {
		return nil, all, fmt.Errorf("cannot determine the config file: it depends on %s", config.Unclear)
	}
	if config.Value == "" {
		if doubt == "" {
			doubt = g.Doubt
		}
		all.Suspect(doubt)
		return all, nil, nil
	}
	delete(all, "config-file")
	settings, err = read(config.Value)
	return settings, all, err
}

// strayArgument explains why etcd refuses the argument at which parseFlags has stopped.
func strayArgument(arg string) error {
	if name := strings.TrimLeft(arg, "-"); name != arg && needsValue(name) {
		return fmt.Errorf("flag %s has no value", arg)
	}
	return fmt.Errorf("unexpected argument %q: etcd takes only flags", arg)
}
