package plan

import (
	"context"
	"encoding/json"
	"fmt"
)

// Action does and undoes one kind of step.
type Action struct {
	// Do does the step. It is called again if an earlier run may have begun the step, and must then find out
	// what is done already. It must return soon after ctx ends.
	Do func(ctx context.Context, t *Task) error
	// Undo reverts the step, also if Do did only a part of it or nothing, or if it was undone already. It is
	// nil if there is nothing to undo.
	Undo func(ctx context.Context, t *Task) error
	// Late returns an error unless an optional step still fits this machine after another plan was opened. If
	// it is nil, the step never does.
	Late func(ctx context.Context, t *Task) error
	// Offline replaces the wait for other parties while there is no board: it returns once it has observed
	// that the step can begin. If it is nil, the step needs the board. See [Runner.Local].
	Offline func(ctx context.Context, t *Task) error
	// CheckRollback, unless nil, is called before an open plan is rolled back. It returns an error if another
	// machine may have begun a Final step of which this one has not read on the board.
	CheckRollback func(ctx context.Context, t *Task) error
}

// Actions has actions by the names that steps use.
type Actions map[string]Action

// Task is one step that is being done or undone.
type Task struct {
	Plan *Plan
	Step Step
	// Again means that an earlier run began the step and did not record its end.
	Again bool
	// Late are the parties that the plan continues without. Their results may be missing.
	Late []string
	// Offline means that the run has no board.
	Offline bool
	// Output is what Do has found out or made. It is stored as JSON (at most 24 KiB), where later steps of
	// any party read it, so it has no secrets.
	Output any

	say     func(format string, a ...any)
	ledger  *ledger
	results map[string]json.RawMessage // of the steps before it; its own only from this machine's journal
	// isSilent reports whether Progress is left out; nil means never.
	isSilent func() bool
}

// Result decodes the result of a step, of any party, that this step waits for, directly or not. While a step
// is undone, its own result can be read too. It returns false if there is no result, as for a step that was
// begun and not done.
func (t *Task) Result(step string, v any) (bool, error) {
	raw, ok := t.results[step]
	if !ok || len(raw) == 0 {
		if step != t.Step.Name && !t.Plan.allBefore(t.Step.Name)[step] {
			return false, fmt.Errorf("step %q does not wait for step %q, so it cannot read its result",
				t.Step.Name, step)
		}
		return false, nil
	}
	if err := json.Unmarshal(raw, v); err != nil {
		return false, fmt.Errorf("result of step %q: %w", step, err)
	}
	return true, nil
}

// UpdateLate reads Late again, for a step that waits for other machines. If the board does not answer soon,
// Late stays unchanged.
func (t *Task) UpdateLate(ctx context.Context) {
	if t.ledger == nil || t.Offline {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, pollMost)
	defer cancel()
	if st, _, err := t.ledger.readState(ctx); err == nil {
		t.Late = st.Late
	}
}

// Say reports progress to people, in one line.
func (t *Task) Say(format string, a ...any) {
	if t.say != nil {
		t.say(format, a...)
	}
}

// Progress is Say for a line that is routine.
func (t *Task) Progress(format string, a ...any) {
	if t.isSilent == nil || !t.isSilent() {
		t.Say(format, a...)
	}
}

// SayTo sets where Say writes, for a task that no runner has made.
func (t *Task) SayTo(say func(line string)) {
	t.say = func(format string, a ...any) { say(fmt.Sprintf(format, a...)) }
}
