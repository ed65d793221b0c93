package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/platform"
)

// Spec declares a command, or a group of them. Its flags are bound to variables, so it serves one run.
type Spec struct {
	Name    string
	Aliases []string
	Hidden  bool
	// Summary is the line in the list of commands.
	Summary string
	// Task completes the heading "COMMANDS" above that line, as in "to investigate".
	Task string
	// AnyArgs passes arguments on as they are, even blank ones: a key of etcd can be anything.
	AnyArgs bool
	// Usage replaces the line that follows from Name and Args.
	Usage string
	// Help states the purpose. Only --help-all and the man page show Details. In both, paragraphs are
	// wrapped, and indented lines stay.
	Help, Details string
	// Examples are shell commands, in lines of at most 76 columns.
	Examples []string

	// Flags are the command's own, and Uses names the shared ones.
	Flags []*Flag
	Uses  Groups
	// Verbatim keeps the flags of other runs out of the hints that name this command.
	Verbatim bool

	// Operation is declared by the function that the command calls, if others call that too. The tree fills
	// in what follows from the other fields.
	session.Operation
	// Preserves says that the command, whatever it Changes, deletes and overwrites no data.
	Preserves bool

	// Run does the work. A command that must work without a valid configuration has RunBare instead.
	Run, RunBare func(context.Context, *Call) error
	// Commands make it a group. If that has Run too, it runs when flags are given without a command.
	Commands []*Spec

	path     []string // the names below the program's
	accepted []*Flag  // own and shared
}

// Path returns the name of a command in a tree, as in "backup list".
func (s *Spec) Path() string { return strings.Join(s.path, " ") }

func (s *Spec) fullName() string { return strings.TrimSpace(program + " " + s.Path()) }

// Find returns the command of a group that has a name or an alias; nil if there is none.
func (s *Spec) Find(name string) *Spec {
	for _, c := range s.Commands {
		if c.Name == name || slices.Contains(c.Aliases, name) {
			return c
		}
	}
	return nil
}

// All returns the command and all below it.
func (s *Spec) All() []*Spec {
	all := []*Spec{s}
	for _, c := range s.Commands {
		all = append(all, c.All()...)
	}
	return all
}

// CommandNames returns the commands of a group that its help lists.
func (s *Spec) CommandNames() (names []string) {
	for _, c := range s.Commands {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	return names
}

// Accepted returns all flags that a command in a tree accepts.
func (s *Spec) Accepted() []*Flag { return s.accepted }

// Shown returns the flags that a command in a tree uses.
func (s *Spec) Shown() []*Flag {
	return slices.DeleteFunc(slices.Clone(s.accepted), func(f *Flag) bool {
		return f.groups != 0 && f.groups&(s.Uses|general) == 0
	})
}

// Flag returns the flag that a person has typed the name of; nil if the command has none.
func (s *Spec) Flag(name string) *Flag {
	for _, f := range s.accepted {
		if slices.Contains(f.names, name) {
			return f
		}
	}
	return nil
}

// Formats returns the values of --output.
func (s *Spec) Formats() []string {
	if s.Uses&ObjectFormats != 0 {
		return []string{"table", "wide", "name", "yaml", "json"}
	}
	return []string{"table", "wide", "yaml", "json"}
}

// portable are the groups and commands that need no master. A new one is Linux's until it is listed.
var portable = []string{
	"backup", "keys", "kube", "health", "fleet", "identity", "audit", "config", "version", "completion", "man",
	"recover", // with --ssh
}

func (s *Spec) checkPlatform() error {
	path := s.Path()
	if platform.Linux || s.Hidden || path == "" || path == "restore" || path == "restore data-dir" ||
		slices.Contains(portable, s.path[0]) && path != "backup kit" {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("%s needs Linux", path),
		"run it on a master; here you can use backup, keys, kube, health, fleet and restore data-dir")
}
