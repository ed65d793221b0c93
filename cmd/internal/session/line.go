package session

import (
	"slices"
	"strings"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// A Setting is a shared flag that chooses the configuration, or overrides a field of it.
type Setting struct{ Flag, Field string }

// The settings that operations ask about, or change.
var (
	ConfigFile     = Setting{"config", ""}
	Cluster        = Setting{"cluster", ""}
	Etcd           = Setting{"etcd", ""}
	Store          = Setting{"store", "store"}
	S3Endpoint     = Setting{"s3-endpoint", "s3.endpoint"}
	S3Region       = Setting{"s3-region", "s3.region"}
	S3CAFile       = Setting{"s3-ca-file", "s3.ca_file"}
	S3Profile      = Setting{"s3-profile", "s3.profile"}
	AzureKeyFile   = Setting{"azure-key-file", "azure.key_file"}
	AzureTokenFile = Setting{"azure-sas-token-file", "azure.sas_token_file"}
	Recipients     = Setting{"recipient", "encryption.recipients"}
	NoEncryption   = Setting{"no-encryption", "encryption.none"}
	SigningKeyFile = Setting{"signing-key-file", "trust.key_file"}
	Endpoints      = Setting{"endpoints", "cluster.endpoints"}
	CACert         = Setting{"cacert", "cluster.tls.ca"}
	Cert           = Setting{"cert", "cluster.tls.cert"}
	Key            = Setting{"key", "cluster.tls.key"}
	User           = Setting{"user", "cluster.username"}
	PasswordFile   = Setting{"password-file", "cluster.password_file"}
	DialTimeout    = Setting{"dial-timeout", "cluster.dial_timeout"}
)

// A Line is what a person has typed after the name of a command, or would type for the same operation. Each
// [Setting] in it applies. The rest only words advice and the audit log: operations have typed options.
//
// Copies share their memory, so no method changes an element.
type Line struct {
	Arguments []string
	Flags     []Flag
}

// A Flag is a part of a [Line].
type Flag struct {
	Name string
	// Values are the items of a list, or else one value.
	Values   []string
	IsSwitch bool
	// Later replaces a time such as "5 minutes ago" in a command that is typed later.
	Later string
	// Field is that of a [Setting]. Variable names the environment variable that stands in for the flag.
	Field, Variable string
	// IsShared marks the flags that steps and other masters inherit.
	IsShared bool
}

func (f Flag) value() string { return strings.Join(f.Values, ",") }

// FindsStore reports whether another machine needs the flag to find the same repository.
func (f Flag) FindsStore() bool {
	isPlace := slices.Contains([]string{ConfigFile.Flag, Cluster.Flag, Etcd.Flag, Store.Flag}, f.Name)
	return f.IsShared && (isPlace || strings.HasPrefix(f.Name, "s3-") || strings.HasPrefix(f.Name, "azure-"))
}

// Valued returns a flag with a value. [Line.With] and [Session.Words] ignore it if that is empty.
func Valued(name string, values ...string) Flag {
	return Flag{Name: name, Values: slices.DeleteFunc(slices.Clone(values), func(v string) bool { return v == "" })}
}

// Switch returns a flag without a value, which they ignore if it is off.
func Switch(name string, isOn bool) Flag {
	if !isOn {
		return Flag{}
	}
	return Flag{Name: name, Values: []string{"true"}, IsSwitch: true}
}

// With returns the line with further flags, which replace those of the same name.
func (l Line) With(flags ...Flag) Line {
	l.Flags = slices.Clone(l.Flags)
	for _, f := range flags {
		switch i := slices.IndexFunc(l.Flags, func(old Flag) bool { return old.Name == f.Name }); {
		case len(f.Values) == 0:
		case i < 0:
			l.Flags = append(l.Flags, f)
		default:
			l.Flags[i] = f
		}
	}
	return l
}

// Only returns the line with the flags that pass a test.
func (l Line) Only(passes func(Flag) bool) Line {
	l.Flags = slices.DeleteFunc(slices.Clone(l.Flags), func(f Flag) bool { return !passes(f) })
	return l
}

// Without returns the line without some flags.
func (l Line) Without(names ...string) Line {
	return l.Only(func(f Flag) bool { return !slices.Contains(names, f.Name) })
}

// Typed returns the line without what the environment has added.
func (l Line) Typed() Line { return l.Only(func(f Flag) bool { return f.Variable == "" }) }

// Find returns an empty flag if there is none of that name.
func (l Line) Find(name string) Flag {
	i := slices.IndexFunc(l.Flags, func(f Flag) bool { return f.Name == name })
	if i < 0 {
		return Flag{}
	}
	return l.Flags[i]
}

// Has reports whether a flag was typed, with whatever value.
func (l Line) Has(name string) bool { return l.Typed().Find(name).Name != "" }

// Overriding names the typed flags that override a field of the configuration.
func (l Line) Overriding() (names []string) {
	for _, f := range l.Typed().Flags {
		if f.Field != "" {
			names = append(names, f.Name)
		}
	}
	return names
}

func (l Line) overrides() (all []config.Flag) {
	for _, f := range l.Flags {
		origin := "--" + f.Name
		if f.Variable != "" {
			origin = config.Variable + f.Variable
		}
		if f.Field != "" {
			all = append(all, config.Flag{Name: origin, Field: f.Field, Value: f.value()})
		}
	}
	return all
}

// Value returns a setting as it was typed, or else its variable; "" if neither is set.
func (s *Session) Value(of Setting) string { return s.Line.Find(of.Flag).value() }

// Typed is Value without the variable.
func (s *Session) Typed(of Setting) string { return s.Line.Typed().Find(of.Flag).value() }

// IsSet reports whether one of the settings was typed.
func (s *Session) IsSet(settings ...Setting) bool {
	return slices.ContainsFunc(settings, func(of Setting) bool { return s.Line.Has(of.Flag) })
}

// Set continues as if a setting had been typed. The configuration has to be resolved again.
func (s *Session) Set(of Setting, value string) {
	s.Line = s.Line.With(of.To(value))
}

// To returns the flag that gives the setting a value, for [Line.With].
func (of Setting) To(values ...string) Flag {
	return Flag{Name: of.Flag, Field: of.Field, Values: values, IsSwitch: of == NoEncryption, IsShared: true}
}

// Unset takes a setting back. The configuration has to be resolved again.
func (s *Session) Unset(of Setting) { s.Line = s.Line.Without(of.Flag) }

// Words returns flags as they are typed. A list is one word.
func (s *Session) Words(flags ...Flag) (words []string) {
	for _, f := range flags {
		name, value := "--"+f.Name, f.value()
		if f.Name == User.Flag && s.Value(PasswordFile) == "" {
			value, _, _ = strings.Cut(value, ":") // without the password
		}
		if f.Name == Store.Flag && s.Config != nil { // the command may be typed in another directory
			if abs, err := s.Config.Stores().Absolute(value); err == nil {
				value = abs
			}
		}
		switch _, isAmbiguous := input.CutFlag([]string{name, value}); {
		case len(f.Values) == 0:
		case f.IsSwitch:
			words = append(words, strings.TrimSuffix(name+"="+value, "=true"))
		case isAmbiguous != nil: // the value looks like a flag
			words = append(words, name+"="+value)
		default:
			words = append(words, name, value)
		}
	}
	return words
}

// Retype returns the words of those of the flags that were typed. A list is one word.
func (s *Session) Retype(names ...string) (words []string) {
	for _, name := range names {
		words = append(words, s.Words(s.Line.Typed().Find(name))...)
	}
	return words
}

// RetypeEach is Retype with a flag for each item of a list.
func (s *Session) RetypeEach(names ...string) (words []string) {
	for _, name := range names {
		f := s.Line.Typed().Find(name)
		for _, item := range slices.Clone(f.Values) {
			f.Values = []string{item}
			words = append(words, s.Words(f)...)
		}
	}
	return words
}

// RetypeAll is Retype for all flags but some, for a command that a person types later.
func (s *Session) RetypeAll(except ...string) (words []string) {
	for _, f := range s.Line.Typed().Without(except...).Flags {
		if f.Later != "" {
			f.Values = []string{f.Later}
		}
		if !s.isStep || s.Accepts(f.Name) {
			words = append(words, s.Words(f)...)
		}
	}
	return words
}

// Accepts reports whether this operation's command has a flag.
func (s *Session) Accepts(flag string) bool {
	return s.Commands != nil && s.Commands.Accepts(s.Operation.Command, flag)
}

// Command returns this operation's command with its arguments, and with some flags.
func (s *Session) Command(flags []string) hint.Text {
	return hint.F("{steward %s %s %s}", s.Operation.words(), s.Line.Arguments, flags)
}

// Rerun returns the command that repeats this run, without some flags.
func (s *Session) Rerun(except ...string) hint.Text { return s.Command(s.RetypeAll(except...)) }

// StoreArgs returns the flags with which another machine finds this repository. They include what the
// environment says here.
func (s *Session) StoreArgs() []string {
	return s.Words(s.Line.Only(func(f Flag) bool { return f.FindsStore() && f.value() != "" }).Flags...)
}

// CommonArgs adds to StoreArgs what reading takes: identities and trusted hosts. None of them is a secret.
func (s *Session) CommonArgs() []string {
	words := s.StoreArgs()
	for _, file := range s.IdentityFiles() {
		if !input.HoldsKey(file) {
			words = append(words, "--identity", file)
		}
	}
	return append(words, s.RetypeEach("trust", "allow-unsigned", "ignore-unverified")...)
}
