package main

import (
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
)

// typedLine is what the words before the cursor say.
type typedLine struct {
	// commands can follow; flags belong to the last command; argsUsage names its arguments.
	commands  []*cli.Command
	flags     []cli.Flag
	argsUsage []string
	args      []string
	// global are the global flags with their values, each as one word.
	global []string
	// open is the name of the flag that waits for its value.
	open string
	// ended reports that -- has ended the flags.
	ended bool
}

// readLine reads the complete words of a command line, without the program's name. It reports whether they
// name a command that exists.
func readLine(app *cli.App, words []string) (*typedLine, bool) {
	takesValue, global := map[string]bool{}, map[string]bool{}
	command.FlagArity(takesValue, app.Flags, app.Commands)
	command.FlagArity(global, command.GlobalFlags(command.AllGroups), nil)
	l := &typedLine{commands: app.Commands, flags: app.Flags}
	for _, word := range words {
		switch {
		case l.open != "":
			if global[l.open] {
				l.global = append(l.global, "--"+l.open+"="+word)
			}
			l.open = ""
		case word == "--" && !l.ended:
			l.ended = true
		case len(word) > 1 && word[0] == '-' && !l.ended:
			name, _, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
			if _, isGlobal := global[name]; takesValue[name] && !hasValue {
				l.open = name
			} else if isGlobal {
				l.global = append(l.global, word)
			}
		case len(l.commands) == 0:
			l.args = append(l.args, word)
		case word != "help":
			c := command.Find(l.commands, word)
			if c == nil {
				return nil, false
			}
			l.commands, l.flags, l.argsUsage = c.Subcommands, c.Flags, strings.Fields(c.ArgsUsage)
		}
	}
	return l, true
}

// commandNames returns the visible commands that can follow.
func (l *typedLine) commandNames() (names []string) {
	for _, c := range l.commands {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	return names
}

// flagNames returns the flags that the command's help shows.
func (l *typedLine) flagNames() []string {
	names := []string{"--help"}
	for _, f := range l.flags {
		if v, ok := f.(cli.VisibleFlag); !ok || v.IsVisible() {
			names = append(names, "--"+f.Names()[0])
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// flagUsage returns the help of the command's flag; "" if it has no such flag.
func (l *typedLine) flagUsage(name string) string {
	for _, f := range l.flags {
		if d, ok := f.(cli.DocGenerationFlag); ok && slices.Contains(f.Names(), name) {
			return d.GetUsage()
		}
	}
	return ""
}

// placeholder finds the name of a value in the help of a flag or an argument.
var placeholder = regexp.MustCompile("(?:^\\[?|`)([A-Z_]+)(?:$|[`|.\\]])")

// placeholderOf returns the name of the value that a help text describes, such as MEMBER; "" without one.
func placeholderOf(usage string) string {
	if m := placeholder.FindStringSubmatch(usage); m != nil {
		return m[1]
	}
	return ""
}

// nextArgument returns the usage of the next argument, as in "[ID|newest...]"; "" if none can follow.
func (l *typedLine) nextArgument() string {
	switch n := len(l.argsUsage); {
	case len(l.args) < n:
		return l.argsUsage[len(l.args)]
	case n > 0 && strings.Contains(l.argsUsage[n-1], "..."):
		return l.argsUsage[n-1]
	}
	return ""
}
