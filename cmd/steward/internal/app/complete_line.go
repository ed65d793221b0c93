package app

import (
	"regexp"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/command"
)

// typedLine is what the words before the cursor say.
type typedLine struct {
	command *command.Spec
	sources config.Options
	args    []string
	// global are the global flags with their values, each as one word.
	global []string
	// open is the name of the flag that waits for its value.
	open string
	// ended reports that -- has ended the flags.
	ended bool
}

// readLine reads the complete words of a command line, without the program's name. It reports whether they
// name a command that exists.
func readLine(o Options, words []string) (*typedLine, bool) {
	tree := Tree(o)
	isGlobal := func(name string) bool {
		f := tree.Root.Flag(name)
		return f != nil && f.IsShared() && f.Name() != "output"
	}
	l := &typedLine{command: tree.Root, sources: o.Sources}
	for _, word := range words {
		switch {
		case l.open != "":
			if isGlobal(l.open) {
				l.global = append(l.global, "--"+l.open+"="+word)
			}
			l.open = ""
		case word == "--" && !l.ended:
			l.ended = true
		case len(word) > 1 && word[0] == '-' && !l.ended:
			name, _, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
			if tree.TakesValue(name) && !hasValue {
				l.open = name
			} else if isGlobal(name) {
				l.global = append(l.global, word)
			}
		case len(l.command.Commands) == 0:
			l.args = append(l.args, word)
		case word != "help":
			if l.command = l.command.Find(word); l.command == nil {
				return nil, false
			}
		}
	}
	return l, true
}

// flagNames returns the flags that the command's help shows.
func (l *typedLine) flagNames() []string {
	names := []string{"--help", "--help-all"}
	for _, f := range l.command.Shown() {
		names = append(names, "--"+f.Name())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// placeholder finds the name of a value in the help of an argument.
var placeholder = regexp.MustCompile(`^\[?([A-Z_]+)(?:$|[|.\]])`)

// placeholderOf returns the name of the value that a help text describes, such as MEMBER; "" without one.
func placeholderOf(usage string) string {
	if m := placeholder.FindStringSubmatch(usage); m != nil {
		return m[1]
	}
	return ""
}

// nextArgument returns the usage of the next argument, as in "[ID|newest...]"; "" if none can follow.
func (l *typedLine) nextArgument() string {
	usage := strings.Fields(l.command.Args)
	switch n := len(usage); {
	case len(l.args) < n:
		return usage[len(l.args)]
	case n > 0 && strings.Contains(usage[n-1], "..."):
		return usage[n-1]
	}
	return ""
}
