package plan

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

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
