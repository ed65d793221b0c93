package plan

import (
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/errgroup"
)

// RunTogether is [Runner.Run] for several parties of this machine. The first error ends all of them. Parties
// after the first are skipped if another process executes them.
func (r *Runner) RunTogether(ctx context.Context, p *Plan, parties ...string) error {
	return r.workTogether(ctx, p, parties, (*partyRun).doSteps)
}

// RollbackTogether is to [Runner.Rollback] what RunTogether is to Run.
func (r *Runner) RollbackTogether(ctx context.Context, p *Plan, parties ...string) (*State, error) {
	if len(parties) == 1 {
		return r.Rollback(ctx, p, parties[0])
	}
	if err := r.workTogether(ctx, p, parties, func(w *partyRun, held context.Context) error {
		_, err := w.undoSteps(held)
		return err
	}); err != nil {
		return nil, err
	}
	return r.State(ctx, p)
}

// workTogether takes the locks of all parties before any of them begins a step.
func (r *Runner) workTogether(ctx context.Context, p *Plan, parties []string,
	work func(*partyRun, context.Context) error,
) error {
	group, ctx := errgroup.WithContext(ctx)
	runs, together := map[*partyRun]context.Context{}, map[string]bool{}
	for i, party := range parties {
		w, held, err := r.startRun(ctx, p, party, runOptions{takeOver: r.TakeOver, together: together})
		if i > 0 && errors.Is(err, errBusy) {
			continue
		}
		if err != nil {
			for started := range runs {
				started.release()
				started.journal.close()
			}
			return err
		}
		runs[w], together[party] = held, true
	}
	var updating sync.Mutex
	for w, held := range runs {
		w.updating = &updating
		group.Go(func() error { return w.endRun(ctx, held, work(w, held)) })
	}
	return group.Wait()
}

// waitsForItself reports whether an error of [State.permit] concerns only parties of this same call. People
// need not hear of that, and a step that has failed in an earlier run is about to be repeated.
func (w *partyRun) waitsForItself(err error) bool {
	if failed, ok := errors.AsType[*failedError](err); ok {
		return w.together[failed.party]
	}
	first, ok := errors.AsType[*waitingError](err)
	if !ok {
		return false
	}
	for _, name := range first.steps {
		if step, _ := w.plan.Step(name); !w.together[step.Party] {
			return false
		}
	}
	return true
}
