package plan

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// A direction is what happens to a step that is done, or undone.
type direction struct{ begins, ends, fails stepEvent }

var (
	doing   = direction{stepBegins, stepDone, stepFails}
	undoing = direction{undoBegins, undoDone, undoFails}
)

// perform waits until a step may be done, or undone, and does that. What happens is in the journal first and
// in the state second, before the next thing happens. One that was interrupted has not failed: it stays
// begun.
func (w *partyRun) perform(ctx context.Context, step Step, d direction) (*State, error) {
	st, err := w.awaitStep(ctx, step, d.begins)
	if err != nil {
		return st, err
	}
	offline := w.journal.offline[step.Name]
	again := st.markOf(step.Name) != "" || offline
	if again && w.journal.markOf(step.Name) == journalMarks[d.ends] { // it stopped before the store knew
		if offline {
			if st, err = w.updateStep(ctx, step, d.begins, nil, ""); err != nil {
				return st, err
			}
		}
		return w.updateStep(ctx, step, d.ends, w.journal.resultOf(step.Name), "")
	}
	if d == doing { // while it waited, the plan may have been closed, or another one opened
		if err := w.checkNewest(ctx, w.party); err != nil {
			return st, err
		}
	}
	if st, err = w.recordStep(ctx, step, d.begins, nil, ""); err != nil {
		return st, err
	}
	action, task := w.Actions[step.Action], w.newTask(step, st, again)
	switch {
	case d == doing:
		end := w.announce(step)
		w.hook("before do", step.Name)
		err = action.Do(ctx, task)
		end()
		w.hook("after do", step.Name)
	case st.Parties[w.party].Left != "":
		w.say("%s: left as it is", step.Name)
	case action.Undo != nil:
		w.say("%s: undoing", step.Name)
		w.hook("before undo", step.Name)
		err = action.Undo(ctx, task)
		w.hook("after undo", step.Name)
	}
	var raw json.RawMessage
	if err == nil {
		raw, err = encodeResult(task.Output)
	}
	if err != nil {
		return nil, w.recordFailure(ctx, step, d, err)
	}
	// It is done, even if ctx has ended meanwhile: that is worth a last try.
	late, cancel := ctx, func() {}
	if ctx.Err() != nil {
		late, cancel = context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	}
	defer cancel()
	st, err = w.recordStep(late, step, d.ends, raw, "")
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return st, err
}

// journalMarks has what the journal says of an event. A failed undo is not in it.
var journalMarks = map[stepEvent]Mark{
	stepBegins: Begun, stepDone: DoneOK, stepFails: Failed, undoBegins: Undoing, undoDone: Undone,
}

// recordStep writes an event of a step to the journal on this machine, then to the state.
func (w *partyRun) recordStep(ctx context.Context, step Step, event stepEvent, result json.RawMessage,
	cause string,
) (*State, error) {
	if mark := journalMarks[event]; mark != "" {
		if err := w.around(fmt.Sprintf("local %s %s", event, step.Name), func() error {
			return w.appendLine(mark, step.Name, result, cause)
		}); err != nil {
			return nil, err
		}
	}
	return w.updateStep(ctx, step, event, result, cause)
}

func (w *partyRun) appendLine(what Mark, step string, result json.RawMessage, cause string) error {
	return w.journal.appendLine(journalLine{What: what, Step: step, Result: result, Error: shorten(cause,
		maxCause)})
}

func (w *partyRun) updateStep(ctx context.Context, step Step, event stepEvent, result json.RawMessage,
	cause string,
) (*State, error) {
	return w.updateAs(ctx, fmt.Sprintf("%s %s", event, step.Name), func(s *State, by author) error {
		return s.moveStep(w.plan, step, event, result, cause, by)
	})
}

// recordFailure records why a step could not be done or undone, unless it was interrupted, and returns that
// with a hint.
func (w *partyRun) recordFailure(ctx context.Context, step Step, d direction, cause error) error {
	id := w.plan.ID
	err, advice := fmt.Errorf("step %q of plan %s: %w", step.Name, id, cause),
		hint.F("resume with: %s, or go back with: {steward plan rollback %s --party %s}", w.resumeHint(), id, w.party)
	if d == undoing {
		err, advice = fmt.Errorf("undo step %q of plan %s: %w", step.Name, id, cause),
			hint.F("fix the cause, then: {steward plan rollback %s --party %s}", id, w.party)
	}
	err = fail.Hint(err, fail.AdviceOf(cause).Or(advice))
	if ctx.Err() != nil {
		return err
	}
	_, rerr := w.recordStep(ctx, step, d.fails, nil, cause.Error())
	return errors.Join(err, rerr)
}

// newTask returns what an action is given.
func (w *partyRun) newTask(step Step, st *State, again bool) *Task {
	began := time.Now()
	t := &Task{
		Plan: w.plan, Step: step, Again: again, Late: st.Late, Offline: w.Board == nil,
		say: w.say, ledger: w.ledger, results: map[string]json.RawMessage{},
		isSilent: func() bool { return w.isSilent(began) },
	}
	for name := range w.plan.allBefore(step.Name) {
		if s := st.Steps[name]; s != nil {
			t.results[name] = s.Result
		}
	}
	for _, own := range w.plan.Of(w.party) {
		if result := w.journal.resultOf(own.Name); result != nil {
			t.results[own.Name] = result
		}
	}
	// Only this machine's journal says what a step has changed here, and may undo.
	t.results[step.Name] = w.journal.resultOf(step.Name)
	return t
}

// encodeResult returns what an action returned as the state stores it.
func encodeResult(v any) (json.RawMessage, error) {
	if v == nil {
		return nil, nil
	}
	raw, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode the step's result: %w", err)
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, raw, "      ", "  "); err != nil {
		return nil, fmt.Errorf("encode the step's result: %w", err)
	}
	if len(raw) > maxResult || indented.Len() > maxResultIndented {
		return nil, fmt.Errorf("the step's result has %d bytes (limit %d)", len(raw), maxResult)
	}
	return raw, nil
}

// compareJournal compares the state with this machine's journal.
func (w *partyRun) compareJournal(st *State) error {
	for _, step := range w.plan.Of(w.party) {
		here, board := w.journal.markOf(step.Name), st.markOf(step.Name)
		if !reachable(here, board) && !w.journal.offline[step.Name] {
			return fail.Refused(fmt.Errorf(
				"step %q of plan %s is %s in this machine's journal but %q in the "+
					"store: the store was reverted or changed", step.Name, w.plan.ID, here, board),
				inspectAndClose(w.plan.ID))
		}
	}
	return nil
}

// reachable reports whether the store can have the mark board while this machine's journal has the mark here.
// The journal is written first, so it is at most one mark ahead. A store that is further behind is not the
// one that this machine wrote to: it was put back to an older state, or documents were deleted.
func reachable(here, board Mark) bool {
	switch here {
	case DoneOK, Undoing:
		return board != ""
	case Undone:
		return board == Undoing || board == Undone
	}
	return true
}

// hintLostWrites adds a hint to the error of a write that did not reach the disk. Until a reboot, the page
// cache can show an action's files that the disk does not have.
func hintLostWrites(err error) error {
	if !errors.Is(err, atomicfile.ErrLostWrites) {
		return err
	}
	return fail.Hint(err, "repair the disk that holds --state-dir, reboot this machine to clear its page "+
		"cache, then run the same command again")
}

// The journal is written before the state, and is durable by then. So if the state is ahead of it, the disk
// has lost writes that it had reported as durable, and the steps' own changes may be lost with them.

// checkDoneKept refuses to continue after a step that is done in the state, but not in the journal. Steps
// before the journal's first one prove nothing: it may have been renamed, or the party taken over.
func (w *partyRun) checkDoneKept(st *State) error {
	noted, warned := false, false
	for _, step := range w.plan.Of(w.party) {
		here := w.journal.markOf(step.Name)
		noted = noted || here != ""
		switch {
		case st.markOf(step.Name) != DoneOK || here == DoneOK:
		case noted && st.Phase == Done:
			return w.lostWrites(step, DoneOK, hint.Plain("inspect this machine, and make a new plan if it needs one"))
		case noted:
			return w.lostWrites(step, DoneOK,
				hint.F("{steward plan rollback %s --party %s}; if that is refused, %s", w.plan.ID, w.party,
					inspectAndClose(w.plan.ID)))
		case !warned && st.Steps[step.Name].Host == w.Machine.Host:
			warned = true
			term.Warn(w.say, "step %q is done in the store, but not in this machine's journal; "+
				"if the disk has lost writes, roll the plan back", step.Name)
		}
	}
	return nil
}

// checkUndoneKept refuses to continue a rollback after a step that is undone in the state, but not in the
// journal.
func (w *partyRun) checkUndoneKept(st *State) error {
	var lost []Step
	var names []string
	for _, step := range slices.Backward(w.plan.Of(w.party)) {
		here := w.journal.markOf(step.Name)
		if st.markOf(step.Name) == Undone && !st.Steps[step.Name].Left && here != "" && here != Undone {
			lost, names = append(lost, step), append(names, strconv.Quote(step.Name))
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return w.lostWrites(lost[0], Undone, hint.F(
		"undo %s by hand if needed, rename %s, and run the same command again", strings.Join(names, ", "),
		w.journal.f.Name()))
}

func (w *partyRun) lostWrites(step Step, mark Mark, advice hint.Text) error {
	return fail.Refused(fmt.Errorf(
		"step %q of plan %s is %s in the store, but not in this machine's journal: the disk has lost writes",
		step.Name, w.plan.ID, mark), hint.F("check the disk and --state-dir, then: %s", advice))
}
