package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// AcceptDeletionsFlag is what accepts a restore point at which Kubernetes deletes the data of volumes.
const AcceptDeletionsFlag = "--accept-deletions"

// A ChoiceError says that a restore point loses data which another answer would keep. It passes through ssh.
type ChoiceError struct {
	Cause   string   `json:"cause"`
	Answers []Answer `json:"answers"`
}

func (e *ChoiceError) Error() string { return e.Cause }

// An Answer is a way on. Without a Revision, it keeps the point that was asked for.
type Answer struct {
	Label            string            `json:"label"`
	Snapshot         object.SnapshotID `json:"snapshot,omitempty"`
	Revision         object.Revision   `json:"revision,omitempty"`
	AcceptsDeletions bool              `json:"accepts_deletions,omitempty"`
}

// AnswerAt returns the answer that restores a point. Its snapshot tells the timeline, also to `recover`.
func AnswerAt(label string, at *point.Located) Answer {
	return Answer{Label: label, Snapshot: at.Snapshot.ID, Revision: at.Revision}
}

// Instead returns the answer's point in the place of another.
func (a Answer) Instead(of point.Point) point.Point {
	return point.Point{ID: a.Snapshot, Revision: a.Revision, Without: of.Without}
}

// Flags returns those that give the answer.
func (a Answer) Flags() (words []string) {
	if a.Revision != 0 {
		words = []string{"--to-revision", fmt.Sprint(a.Revision), "--id", string(a.Snapshot)}
	}
	if a.AcceptsDeletions {
		words = append(words, AcceptDeletionsFlag)
	}
	return words
}

// Choose lets a person pick an answer. --yes is none: the refusal then gets this command for each.
func (c *Call) Choose(ctx context.Context, cause string, answers ...Answer) (Answer, error) {
	if !c.Interactive() || c.Flags.Yes {
		return Answer{}, fail.Refused(&ChoiceError{cause, answers}, "repeat the command at a terminal, without --yes")
	}
	c.Note("This needs a decision: %s.", cause)
	if len(answers) == 1 {
		return answers[0], AskYes(ctx, c, "Go on, and "+answers[0].Label+"?")
	}
	for i, a := range answers {
		c.Note("  %d) %s", i+1, a.Label)
	}
	n, err := c.Pick(ctx, "Which one?", 1, len(answers))
	if err != nil {
		return Answer{}, err
	}
	return answers[n-1], nil
}

// Pick returns the number within a range that a person types.
func (c *Call) Pick(ctx context.Context, question string, first, last int) (int, error) {
	word, err := Typed(ctx, c, func() (string, error) {
		return term.Ask(c.Stdin, c.Stderr, fmt.Sprintf("%s [%d-%d]", question, first, last))
	})
	n, _ := strconv.Atoi(word)
	if err == nil && (n < first || n > last) {
		err = fail.New(fail.Failed, errors.New("aborted; nothing was changed"),
			hint.F("answer with a number from %d to %d", first, last))
	}
	return n, err
}

// commandFor returns this command with an answer.
func (c *Call) commandFor(a Answer) hint.Text {
	if a.Revision == 0 {
		return hint.F("{%s %s}", c.Again(), a.Flags())
	}
	named := func(names ...string) (all []Variable) {
		for _, f := range c.spec.accepted {
			if slices.Contains(names, f.Name()) {
				all = append(all, f.variable)
			}
		}
		return all
	}
	again, flags := *c, a.Flags()
	switch {
	case named("to-revision") == nil: // a survivor has no other point, but the plan that follows it has
		return hint.F("{steward restore plan %s %s}", c.Repeat(named("single", "gone", "initial-cluster", "then-grow",
			"map", "ca-key", "skip-check", "server-version", "yes")...), flags)
	case named("id") == nil: // the backup is the argument
		again.Arguments, flags = []string{string(a.Snapshot)}, flags[:2]
	}
	return hint.F("{%s %s}", again.Again(named("id", "to-revision", "to-time", "timeline", "use")...), flags)
}
