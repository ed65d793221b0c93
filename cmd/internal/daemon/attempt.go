package daemon

import (
	"context"
	"errors"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/pruning"
)

// claim is the tick of an attempt: one of the schedule, or the moment of a demand.
type claim struct {
	tick time.Time
	ttl  time.Duration
	done func(ctx context.Context, tick time.Time) (bool, error) // nil if only the lease shows it
	// demanded releases the lease without marking the tick as done: only the store shows that demands are
	// met.
	demanded bool
}

// tryDemand makes one attempt at demanded work.
func (r *runner) tryDemand(ctx context.Context, now time.Time) (coord.LeaseOutcome, error) {
	o, _, err := r.attempt(ctx, claim{
		tick: now, ttl: leaseFor(demandPeriod), done: r.job.met,
		demanded: true,
	})
	if err == nil && o == coord.LeaseMine {
		ctx, cancel := context.WithTimeout(ctx, r.job.limit)
		defer cancel()
		defer r.pulse.beatDuring(ctx, r.id)()
		_, err = r.job.met(ctx, now) // removes met demands
	}
	return o, err
}

// attempt claims the tick and does the work if the claim succeeds. If another daemon holds the tick, it
// returns when that lease expires.
func (r *runner) attempt(loop context.Context, w claim) (coord.LeaseOutcome, time.Time, error) {
	ctx, cancel := context.WithTimeout(r.work, r.job.limit)
	defer cancel()
	defer r.after()
	defer r.pulse.beatDuring(ctx, r.id)()

	l, o := r.takeLease(ctx, w)
	err := ctx.Err()
	if o == coord.LeaseMine {
		err = r.myTurn(ctx, loop, l, w)
	}
	switch {
	case err == nil:
		if o == coord.LeaseHeld {
			return o, l.Status().Until, nil
		}
		r.state.settled()
		return o, time.Time{}, nil
	case errors.Is(err, errNotAllowed):
		// Logged once, and retried at the next tick: the policy may be fixed by then.
		if r.state.deny(err.Error()) {
			r.log.Warn("store credentials do not allow this job (expected on a master)", "error", err, "hint",
				"run it on a janitor with its own credentials, and set schedule: never here")
		}
		return coord.LeaseDone, time.Time{}, nil
	case errors.Is(err, pruning.ErrOtherHost):
		if r.state.deny(err.Error()) {
			r.log.Warn("this host does not prune", "reason", err, "hint", hintOf(err))
		}
		return coord.LeaseDone, time.Time{}, nil
	case errors.Is(err, errPaused):
		r.state.idle()
		r.log.Info("attempt stopped by a pause", "tick", w.tick)
		return coord.LeaseHeld, time.Time{}, nil
	case errors.Is(err, errStopping):
		return o, time.Time{}, err
	case r.work.Err() != nil:
		r.state.idle()
		r.log.Warn("attempt interrupted by the stop of the daemon", "tick", w.tick)
		return o, time.Time{}, err
	}
	r.state.fail(reason(err), err)
	return o, time.Time{}, err
}

// takeLease claims a tick. The lease only spares double work, so without an answer the tick is this daemon's,
// with a nil lease. A prune has a lock of its own.
func (r *runner) takeLease(ctx context.Context, w claim) (*coord.Lease, coord.LeaseOutcome) {
	ask, cancel := context.WithTimeout(ctx, w.ttl)
	defer cancel()
	l, o, err := coord.TakeLease(ask, r.store, leaseKey(r.job.name),
		coord.LeaseClaim{Holder: r.holder, Tick: w.tick, TTL: w.ttl})
	switch {
	case err == nil, ctx.Err() != nil:
		return l, o
	case !errors.Is(err, store.Denied):
		r.log.Warn("lease not available, working without it", "error", err)
	case !r.alone: // expected of a role that only reads
		r.alone = true
		r.log.Warn("store credentials do not allow leases, working without them", "error", err)
	}
	return nil, coord.LeaseMine
}

// errPaused is returned by a job that stops for a pause. Its tick stays due.
var errPaused = errors.New("paused")

// errStopping is returned when the loop ends between the claim and the work.
var errStopping = errors.New("stopping")

// leaseKey returns the key of the lease that daemons share for a job.
func leaseKey(job string) string { return "coordination/jobs/" + job + ".json" }

// myTurn does the work and releases the lease, if there is one.
func (r *runner) myTurn(ctx, loop context.Context, l *coord.Lease, w claim) error {
	result := "done before"
	already, err := w.isDone(ctx)
	switch {
	case err != nil || already:
	case loop.Err() != nil:
		err = errStopping
	default:
		result = "done"
		err = r.runHeld(ctx, l)
	}
	if l == nil {
		return err
	}
	last, cancel := releaseContext(ctx, loop, w.ttl)
	defer cancel()
	if err != nil || w.demanded {
		// Another daemon can try at once, perhaps with other credentials.
		if e := l.Release(last); e != nil {
			r.log.Warn("lease not released, it will expire", "error", e)
		}
		return err
	}
	if e := l.Finish(last, result); e != nil {
		// At worst another daemon repeats the work.
		r.log.Warn("tick not marked as done", "error", e)
	}
	return nil
}

// releaseContext bounds the release of a lease, which must happen even if the work was cancelled. A lease
// that stays holds up all daemons until it expires, so trying is worth that long, unless this one must stop.
func releaseContext(work, loop context.Context, ttl time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(work), max(ttl, cleanupLimit))
	hurry := func() { time.AfterFunc(cleanupLimit, cancel) }
	forgetWork, forgetLoop := context.AfterFunc(work, hurry), context.AfterFunc(loop, hurry)
	return ctx, func() {
		forgetWork()
		forgetLoop()
		cancel()
	}
}

func (w claim) isDone(ctx context.Context) (bool, error) {
	if w.done == nil {
		return false, nil
	}
	return w.done(ctx, w.tick)
}

// runHeld runs the job and renews the lease. The job outlasts a lost lease: whoever has it may fail too.
func (r *runner) runHeld(ctx context.Context, l *coord.Lease) error {
	if l != nil {
		held, stop := l.Hold(ctx)
		defer stop()
		if r.job.progress != nil {
			go func() {
				awaitStandstill(held, r.job.progress)
				stop()
			}()
		}
	}
	r.state.start()
	began := time.Now()
	err := r.job.run(ctx)
	if err == nil {
		r.state.succeed(time.Since(began))
	}
	return err
}
