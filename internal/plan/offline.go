package plan

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
)

// A localRunner does without the board. It has this machine's journal, the last state that was seen here, and
// what actions can observe. The next run with a board records there what was done meanwhile.
type localRunner struct{ *Runner }

// Local returns what the runner can do without its board.
func (r *Runner) Local() localRunner { return localRunner{r} }

// PlanDir returns the plan's directory on this machine, which no other user can read. It creates it.
func (r localRunner) PlanDir(p *Plan) (string, error) {
	dir, err := makePlanDir(r.Dir, p.ID)
	return string(dir), err
}

// Running reports whether another process of this machine is executing a party.
func (r localRunner) Running(p *Plan, party string) bool {
	dir, err := openPlanDir(r.Dir, p.ID)
	if err != nil {
		return false
	}
	j, err := openJournal(dir, p.ID, party)
	if err == nil {
		j.close()
	}
	return errors.Is(err, errBusy)
}

// keepState keeps an authenticated state for runs without a board, if the plan's actions allow any. It
// ignores errors: such a run must expect an outdated state anyway.
func (l *ledger) keepState(sequence uint64, doc []byte) {
	offline := func(s Step) bool { return l.Actions[s.Action].Offline != nil }
	_, err := os.Lstat(l.dir.filePath(stateLeaf)) // a runner that closes the plan has no actions
	if sequence > l.kept && (err == nil || slices.ContainsFunc(l.plan.Steps, offline)) {
		l.kept = sequence
		_ = atomicfile.Write(l.dir.filePath(stateLeaf), doc, fileMode)
	}
}

// Kept returns the plan that this machine has joined last, without asking the board; nil if there is none.
func (r localRunner) Kept() (newest *Plan, err error) {
	entries, err := os.ReadDir(r.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fail.Hint(fmt.Errorf("list this machine's plans: %w", err), asRoot)
	}
	var highest uint64
	for _, e := range entries {
		if !idForm.MatchString(e.Name()) {
			continue
		}
		dir, _, err := r.keptCode(e.Name())
		if errors.Is(err, ErrNoCode) {
			continue
		} else if err != nil {
			return nil, err
		}
		doc, err := rootdir.ReadFile(dir.filePath(planLeaf), maxPlan)
		if err != nil {
			return nil, fmt.Errorf("read this machine's copy of plan %s: %w", e.Name(), err)
		}
		p, err := decodePlan(doc)
		if err != nil {
			return nil, err
		}
		rank := dir.readRank()
		if newest == nil || rank > highest || rank == highest && p.Made.After(newest.Made) {
			newest, highest = p, rank
		}
	}
	return newest, nil
}

// Run is [Runner.Run] without a board, for a party that this machine has claimed. Instead of waiting
// for other parties it calls [Action.Offline]. It stops before the first step that needs the board, and
// returns that step; nil if all are done. late are further parties to continue without.
func (r localRunner) Run(ctx context.Context, p *Plan, party string, late []string) (*Step, error) {
	w, st, err := r.startOffline(p, party)
	if err != nil {
		return nil, err
	}
	defer w.journal.close()
	if err := st.checkRunnable(p, party); err != nil {
		return nil, err
	}
	if err := w.checkNotUndone(); err != nil {
		return nil, err
	}
	if err := st.addLate(p, late, author{r.Machine, r.Clock.now()}); err != nil {
		return nil, err
	}
	for _, step := range p.Of(party) {
		action := r.Actions[step.Action]
		switch {
		case w.journal.markOf(step.Name) == DoneOK || st.markOf(step.Name) == DoneOK:
			continue
		case action.Offline == nil:
			return &step, nil
		}
		w.say("%s: %s", step.Name, step.Text)
		if err := w.performOffline(ctx, st, step, doing, action.Offline, action.Do); err != nil {
			return nil, fmt.Errorf("step %q of plan %s: %w", step.Name, p.ID, err)
		}
	}
	return nil, nil
}

// Rollback is [Runner.Rollback] without a board. Other machines do not learn of it. It is refused if
// this machine knows that a step marked Final has begun; [Action.CheckRollback] must find out the rest.
func (r localRunner) Rollback(ctx context.Context, p *Plan, party string) error {
	w, st, err := r.startOffline(p, party)
	if err != nil {
		return err
	}
	defer w.journal.close()
	if err := w.checkUnseen(ctx, st); err != nil {
		return err
	}
	if err := st.beginRollback(p, author{r.Machine, r.Clock.now()}); err != nil {
		return err
	}
	for _, step := range slices.Backward(p.Of(party)) {
		if err := w.undoOffline(ctx, st, step); err != nil {
			return err
		}
	}
	return nil
}

// LastState returns the last state of a plan that this machine has seen.
func (r localRunner) LastState(p *Plan) (*State, error) {
	dir, _, err := r.keptCode(p.ID)
	if err != nil {
		return nil, err
	}
	doc, err := rootdir.ReadFile(dir.filePath(stateLeaf), maxState)
	if err != nil {
		return nil, fail.Refused(fmt.Errorf("this machine has no state of plan %s: %w", p.ID, err),
			"wait until the store is reachable")
	}
	return decodeState(p, doc)
}

// openParty checks the plan, and opens the party's journal.
func (r localRunner) openParty(p *Plan, party string) (*partyRun, error) {
	if err := r.checkPlan(p, party); err != nil {
		return nil, err
	}
	l, err := r.openLedger(p)
	if err != nil {
		return nil, err
	}
	j, err := openJournal(l.dir, p.ID, party)
	return &partyRun{ledger: l, party: party, journal: j}, err
}

// startOffline starts a run whose only lock is the journal's.
func (r localRunner) startOffline(p *Plan, party string) (*partyRun, *State, error) {
	st, err := r.LastState(p)
	if err == nil {
		err = st.checkOwner(p, party, r.Machine)
	}
	if err != nil {
		return nil, nil, err
	}
	w, err := r.openParty(p, party)
	return w, st, err
}

// checkUnseen refuses a rollback because of a Final step that the state may not know.
func (w *partyRun) checkUnseen(ctx context.Context, st *State) error {
	for _, step := range w.plan.Of(w.party) {
		// With a board, a step that is begun only in the journal was killed before its action.
		if w.journal.offline[step.Name] || w.Board == nil {
			if _, err := next(w.journal.markOf(step.Name), undoBegins, step); err != nil {
				return w.plan.onlyForward(step.Party, err)
			}
		}
		if check := w.Actions[step.Action].CheckRollback; check != nil && st.Phase == Open {
			if err := check(ctx, w.newTask(step, st, false)); err != nil {
				return err
			}
		}
	}
	return nil
}

// undoOffline undoes a step if the journal has it, and tells no board.
func (w *partyRun) undoOffline(ctx context.Context, st *State, step Step) error {
	if mark := w.journal.markOf(step.Name); mark == "" || mark == Undone {
		return nil
	}
	undo := w.Actions[step.Action].Undo
	if undo != nil {
		w.say("%s: undoing", step.Name)
	}
	if err := w.performOffline(ctx, st, step, undoing, nil, undo); err != nil {
		return fmt.Errorf("undo step %q of plan %s: %w", step.Name, w.plan.ID, err)
	}
	return nil
}

// performOffline waits with observe, and then calls act between two lines of the journal. Both may be nil.
func (w *partyRun) performOffline(ctx context.Context, st *State, step Step, d direction,
	observe, act func(context.Context, *Task) error,
) error {
	task := w.newTask(step, st, w.journal.markOf(step.Name) != "")
	for _, stage := range []struct {
		call func(context.Context, *Task) error
		then stepEvent
	}{{observe, d.begins}, {act, d.ends}} {
		err := context.Cause(ctx)
		if err == nil && stage.call != nil {
			err = stage.call(ctx, task)
		}
		if err != nil {
			return err
		}
		line := journalLine{What: journalMarks[stage.then], Step: step.Name, Offline: true}
		if line.Result, err = encodeResult(task.Output); err != nil {
			return err
		}
		point := fmt.Sprintf("offline %s %s", stage.then, step.Name)
		if err := w.around(point, func() error { return w.journal.appendLine(line) }); err != nil {
			return err
		}
	}
	return nil
}

// checkNotUndone refuses to continue a party that was rolled back without the board.
func (w *partyRun) checkNotUndone() error {
	for step := range w.journal.offline {
		if mark := w.journal.markOf(step); mark == Undoing || mark == Undone {
			return fail.Refused(fmt.Errorf("plan %s was rolled back on this machine", w.plan.ID),
				hint.F("complete that: {steward plan rollback %s --party %s}", w.plan.ID, w.party))
		}
	}
	return nil
}
