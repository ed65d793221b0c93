package plan

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"etcd-steward/internal/fail"
)

// Rollback ends the plan: no party begins another step, and what this party has begun is undone, the last
// step first. It is refused ([fail.Unsafe]) once a step marked Final was begun anywhere. After a crash the
// same call resumes. A step is undone after all steps that came after it, on whichever host. The plan is
// rolled back when all parties have undone theirs; the returned state says whether it is.
func (r *Runner) Rollback(ctx context.Context, p *Plan, party string) (*State, error) {
	return r.rollbackParty(ctx, p, party, runOptions{takeOver: r.TakeOver})
}

func (r *Runner) rollbackParty(ctx context.Context, p *Plan, party string, o runOptions) (*State, error) {
	w, held, err := r.startRun(ctx, p, party, o)
	if err != nil {
		return nil, err
	}
	st, err := w.undoSteps(held)
	return st, w.endRun(ctx, held, err)
}

func (w *partyRun) undoSteps(ctx context.Context) (*State, error) {
	if w.leave == "" {
		if err := w.retryAway(ctx, func() error {
			st, _, err := w.readState(ctx)
			if err != nil {
				return err
			}
			return w.checkUnseen(ctx, st)
		}); err != nil {
			return nil, err
		}
	}
	st, err := w.enter(ctx, "roll back", func(s *State, by author) (err error) {
		switch {
		case s.Parties[w.party] == nil: // a party that has begun nothing need not be claimed now
		case w.leave != "":
			err = s.leaveParty(w.plan, w.party, w.leave, by)
		default:
			err = s.claimParty(w.plan, w.party, w.takeOver, by)
		}
		if err != nil {
			return err
		}
		return s.beginRollback(w.plan, by)
	})
	if err == nil {
		err = w.checkUndoneKept(st)
	}
	for _, step := range slices.Backward(w.plan.Of(w.party)) {
		if err != nil {
			return st, err
		}
		if mark := st.markOf(step.Name); mark != "" && mark != Undone {
			st, err = w.perform(ctx, step, undoing)
		} else if mark == "" && w.journal.offline[step.Name] {
			err = w.undoOffline(ctx, st, step)
		}
	}
	return st, err
}

// RollbackWithout is [Runner.Rollback] where the machines of other parties are permanently lost: their parts
// are taken over and left as they are. Nothing of them is undone, and the state says so of each of their
// steps, so this party does not wait for them. It is refused where Rollback is, and while such a machine is
// at work.
func (r *Runner) RollbackWithout(ctx context.Context, p *Plan, party string, lost []string, reason string) (
	*State, error,
) {
	if err := checkReason(reason); err != nil {
		return nil, err
	}
	if slices.Contains(lost, party) {
		return nil, fail.New(fail.Usage, fmt.Errorf("party %s cannot be both rolled back and left as it is",
			party), "name the party whose machine is lost")
	}
	if err := r.checkRollback(ctx, p, party); err != nil {
		return nil, err
	}
	runs, runCtx := errgroup.WithContext(ctx) // each waits for steps of the others
	rollback := func(party string, o runOptions) {
		runs.Go(func() error {
			_, err := r.rollbackParty(runCtx, p, party, o)
			return err
		})
	}
	rollback(party, runOptions{takeOver: r.TakeOver})
	for _, other := range lost {
		rollback(other, runOptions{takeOver: true, leave: shorten(reason, maxCause)})
	}
	if err := runs.Wait(); err != nil {
		return nil, err
	}
	return r.State(ctx, p)
}

// checkRollback returns an error if a party cannot be rolled back here: before any other is left as it is.
func (r *Runner) checkRollback(ctx context.Context, p *Plan, party string) error {
	st, err := r.State(ctx, p) // a copy
	by := author{r.Machine, r.Clock.now()}
	if err == nil && st.Parties[party] != nil {
		err = st.claimParty(p, party, r.TakeOver, by)
	}
	if err != nil {
		return err
	}
	w, err := r.Local().openParty(p, party)
	if err != nil {
		return err
	}
	defer w.journal.close()
	if err := w.checkUnseen(ctx, st); err != nil {
		return err
	}
	return st.beginRollback(p, by)
}
