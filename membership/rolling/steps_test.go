package rolling

import (
	"context"
	"errors"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
)

// TestFailedStep checks that only a step on the way forward is told to resume, and that End always follows.
func TestFailedStep(t *testing.T) {
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		err     error
		undoing bool
		hint    string
	}{
		"done":     {},
		"failed":   {err: broken, hint: "resume"},
		"own hint": {err: fail.Refused(broken, "repair"), hint: "repair"},
		"undoing":  {err: broken, undoing: true},
	} {
		var r plan.Runner
		var ended, undoing bool
		step := func(_ context.Context, task Task) error {
			undoing = task.Undoing
			return c.err
		}
		Actions[Task]{
			Steps: map[string]Step[Task]{"both": {Do: step, Undo: step}, "do": {Do: step}},
			Begin: func(task Task) (Task, error) { return task, nil },
			End:   func() error { ended = true; return nil }, Resume: hint.Plain("resume"),
		}.Install(&r)
		run := r.Actions["both"].Do
		if c.undoing {
			run = r.Actions["both"].Undo
		}
		err := run(t.Context(), &plan.Task{})
		if !errors.Is(err, c.err) || fail.AdviceOf(err).String() != c.hint || !ended || undoing != c.undoing {
			t.Errorf("%s: %v, hint %q, ended %v, undoing %v", name, err, fail.AdviceOf(err).String(), ended, undoing)
		}
		if r.Actions["do"].Undo != nil {
			t.Error("a step without Undo has got one")
		}
	}
}
