package command_test

import (
	"slices"
	"testing"

	"etcd-steward/cmd/steward/internal/app"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

func checkLine(words []string) error {
	c, err := app.Tree(app.Options{}).Parse(words...)
	if err != nil {
		return err
	}
	return c.Check()
}

// TestEquivalents types every phrase of the table, and every command that it suggests. A phrase fails if it
// is listed twice, or has become a command.
func TestEquivalents(t *testing.T) {
	command.EachEquivalent(func(phrase []string, advice hint.Text) {
		err := checkLine(phrase)
		if fail.ExitCode(err) != fail.Usage || fail.AdviceOf(err).String() != advice.String() {
			t.Errorf("%s: got %v with the hint %q, want %q", phrase, err, fail.AdviceOf(err).String(), advice)
		}
		for _, c := range advice.Commands() {
			if c.Words[0] != "steward" {
				continue
			}
			words := slices.Clone(c.Words[1:])
			if i := slices.Index(words, "REVISION"); i >= 0 {
				words[i] = "1"
			}
			err := checkLine(words)
			if err != nil {
				t.Errorf("%s suggests %s: %v", phrase, c, err)
			}
		}
	})
}
