package command

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/address"
	"etcd-steward/internal/argv"
	"etcd-steward/internal/fail"
)

// sortedLine is a command line in its parts.
type sortedLine struct {
	command           *cli.Command
	path, flags, rest []string
	valued            []valuedFlag
}

// valuedFlag is the result of argv.Cut. It is judged once the command is known, which can follow the flag.
type valuedFlag struct {
	words []string
	err   error
}

// clearable are the flags whose empty value means "none". They select no restore point and no target.
var clearable = []string{
	"cacert", "cert", "key", "user", "password-file", "s3-ca-file", "s3-profile", "s3-region",
	"to-s3-ca-file", "to-s3-profile", "to-s3-region", "common-name", "encryption-config",
}

func (l sortedLine) checkFlagValues() error {
	onlyReads := Uses[strings.Join(l.path, " ")]&asking == 0
	for _, f := range l.valued {
		name := argv.Name(f.words[0])
		// As in kubectl, an empty selector lists all objects. It must not write all of them.
		emptyIsNone := slices.Contains(clearable, name) || onlyReads && (name == "selector" || name == "l")
		if err := cmp.Or(f.err, argv.CheckValue(f.words, emptyIsNone)); err != nil {
			return fail.New(fail.Usage, err, l.flagHelp(name))
		}
	}
	return nil
}

// flagHelp returns a flag's line of the help, or the command that lists the flags if there is none.
func (l sortedLine) flagHelp(name string) string {
	for _, f := range l.command.Flags {
		if slices.Contains(f.Names(), name) {
			return strings.Replace(f.String(), "\t", ": ", 1)
		}
	}
	return l.helpCommand()
}

func (l sortedLine) helpCommand() string {
	return strings.Join(slices.Concat([]string{"steward"}, l.path, []string{"--help"}), " ")
}

// takesAnyText reports whether the arguments are keys of etcd or words to complete, which can be anything.
func (l sortedLine) takesAnyText() bool {
	return len(l.path) > 0 && (l.path[0] == "keys" || l.path[0] == CompleteName)
}

// checkArguments refuses a blank argument, which a command would take for an omitted one.
func (l sortedLine) checkArguments() error {
	i := slices.IndexFunc(l.rest, argv.IsBlank)
	if i < 0 || l.takesAnyText() {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("argument %d is empty", i+1), l.helpCommand())
}

// lowerSchemes turns HTTPS:// into https://, except in keys and in sentences.
func (l sortedLine) lowerSchemes() {
	lower := func(words []string) {
		for i, word := range words {
			if !strings.Contains(strings.ReplaceAll(word, ", ", ","), " ") {
				words[i] = address.LowerSchemes(word)
			}
		}
	}
	lower(l.flags)
	if !l.takesAnyText() {
		lower(l.rest)
	}
}
