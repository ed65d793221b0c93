package keyscmd

import (
	"slices"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
)

// withKeys returns the words after the name of a command. Keys that could be taken for flags come last,
// behind "--", so nothing may be appended.
func withKeys(keys []string, flags ...[]string) []string {
	words := slices.Concat(flags...)
	if slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, "-") }) {
		return slices.Concat(words, []string{"--"}, keys)
	}
	return slices.Concat(keys, words)
}

// historyOf returns the command that lists the changes of the selected keys.
func (o *rangeOptions) historyOf(c *command.Call, flags ...string) hint.Text {
	return hint.F("{steward keys history %s}", withKeys(c.Arguments, c.RepeatEach(&o.prefix, &o.fromKey), flags))
}

// deletionsOf returns the command that lists their deletions.
func (o *rangeOptions) deletionsOf(c *command.Call, flags ...string) hint.Text {
	return hint.F("{steward keys history --deleted %s}",
		withKeys(c.Arguments, c.RepeatEach(&o.prefix, &o.fromKey), flags))
}
