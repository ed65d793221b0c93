package command

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
)

// sortedLine is a command line in its parts.
type sortedLine struct {
	command     *Spec
	help        helpLevel
	flags, rest []string
	valued      []valuedFlag
}

// valuedFlag is the result of input.CutFlag. It is judged once the command is known, which can follow the flag.
type valuedFlag struct {
	words []string
	at    int // of words in sortedLine.flags
	err   error
}

// valueOf returns the value of a flag, and whether the line has the flag.
func (l sortedLine) valueOf(f *Flag) (string, bool) {
	isFlag := func(word string) bool {
		return strings.HasPrefix(word, "-") && slices.Contains(f.names, input.FlagName(word))
	}
	for _, v := range l.valued {
		if name, value, _ := strings.Cut(strings.Join(v.words, "="), "="); isFlag(name) {
			return value, true
		}
	}
	return "", slices.ContainsFunc(l.flags, isFlag)
}

// dropUnset removes the flags whose empty value means that they are not set.
func (l *sortedLine) dropUnset() {
	harmless := l.command.Changes == ChangesNothing || l.command.Preserves
	for i, v := range slices.Backward(l.valued) {
		name, value, _ := strings.Cut(strings.Join(v.words, "="), "=")
		f := l.command.Flag(input.FlagName(name))
		if f == nil || v.err != nil || value != "" {
			continue
		}
		if f.empty == emptyUnset || f.empty == emptyUnsetIfHarmless && harmless {
			l.flags = slices.Delete(l.flags, v.at, v.at+len(v.words))
			l.valued = slices.Delete(l.valued, i, i+1)
		}
	}
}

// checkFlagValues refuses values that are missing or blank.
func (l sortedLine) checkFlagValues() error {
	for _, v := range l.valued {
		f := l.command.Flag(input.FlagName(v.words[0]))
		switch err := cmp.Or(v.err, input.CheckFlagValue(v.words, f != nil && f.empty == emptyNone)); {
		case err == nil:
		case f == nil:
			return fail.New(fail.Usage, err, l.command.helpCommand())
		case f.Name() == "cluster" && v.err != nil && l.command.Uses&Etcd != 0:
			return fail.New(fail.Usage, err, "pass the cluster's NAME; unlike etcdctl, steward finds all members without this flag")
		default:
			return fail.New(fail.Usage, err, f.label()+": "+l.command.describe(f))
		}
	}
	return nil
}

// checkArguments refuses a blank argument, which a command would take for an omitted one.
func (l sortedLine) checkArguments() error {
	i := slices.IndexFunc(l.rest, input.IsBlank)
	if i < 0 || l.command.AnyArgs {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("argument %d is empty", i+1), l.command.helpCommand())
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
	if !l.command.AnyArgs {
		lower(l.rest)
	}
}
