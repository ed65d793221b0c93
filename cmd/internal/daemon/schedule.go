package daemon

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
	"etcd-steward/internal/wait"
)

// job is scheduled work of one cluster.
type job struct {
	name     string
	schedule input.Schedule
	jitter   time.Duration // maximum random delay after a tick, limited to a tenth of the interval
	retries  int           // of a failed tick
	limit    time.Duration // of one attempt
	window   time.Duration // after a tick, in which an attempt can begin; 0 means until the next tick
	// first delays the first tick until it is closed, for at most firstLimit. A recorder that starts at the
	// same time then shares the first snapshot.
	first <-chan struct{}
	// urgent reports whether a tick skips the jitter; nil means never.
	urgent func(ctx context.Context) bool
	// impaired reports whether another daemon would probably do better now; nil means never.
	impaired func(ctx context.Context) bool
	// progress moves while the work does; nil if nothing shows that.
	progress *atomic.Uint64
	// done reports whether the store shows that a tick is done; nil if only the lease shows it.
	done func(ctx context.Context, tick time.Time) (bool, error)
	// demands request work outside the schedule; met reports whether they are met. Both can be nil.
	demands *demands
	met     func(ctx context.Context, tick time.Time) (bool, error)
	// extra can ask for work between the ticks; nil means never.
	extra *extraWork
	// run returns errNotAllowed if the credentials do not allow the work.
	run func(ctx context.Context) error
}

// errNotAllowed marks work that the store's credentials do not allow. On a master this is expected, not a
// failure.
var errNotAllowed = errors.New("not allowed")

// Intervals and limits.
const (
	beatEvery    = 5 * time.Second // at which loops beat and read the wall clock
	backoffFirst = 5 * time.Second
	backoffMax   = 30 * time.Minute
	heldRetry    = 15 * time.Second // while another daemon holds a tick
	ttlMin       = 15 * time.Second
	ttlMax       = time.Minute
	firstLimit   = 15 * time.Second
	cleanupLimit = 5 * time.Second // to release a lease after the work was cancelled
)

// runner runs one job of one cluster until it is stopped.
type runner struct {
	job    job
	store  store.Store // of the repository: where the lease is
	holder string      // this daemon's name in the lease
	alone  bool        // its credentials allow no lease
	log    *slog.Logger
	state  *jobState
	pulse  *pulse
	id     string // for the pulse
	// work is the context of attempts. It ends later than the loop's, so that running attempts can finish.
	work     context.Context
	demanded string           // the demands logged last
	now      func() time.Time // wallNow, except in tests
	after    func()           // called after every attempt
	// paused reports within a limit whether ticks are postponed; nil means never.
	paused func(ctx context.Context, limit time.Duration) bool
}

// span is the time between two ticks.
type span struct{ tick, next time.Time }

// covers reports whether tick is the last one due at t.
func (s span) covers(t time.Time) bool {
	return !t.Before(s.tick) && (s.next.IsZero() || t.Before(s.next))
}

// spanAt is too expensive to call in every iteration of a loop.
func (r *runner) spanAt(t time.Time) span {
	return span{tick: r.job.schedule.Last(t), next: r.job.schedule.Next(t)}
}

// loop runs until ctx ends. Every iteration reads the wall clock, which can jump, and finds the last tick
// due. So the last of several missed ticks is caught up.
func (r *runner) loop(ctx context.Context) {
	defer r.pulse.forget(r.id)
	r.waitFor(ctx, r.job.first)
	var settled time.Time // the last tick handled
	var demanded struct {
		again    time.Time // when the next demand can run
		failures int
	}
	var extraAgain time.Time
	at := r.spanAt(r.now())
	for ctx.Err() == nil {
		r.pulse.beat(r.id)
		now := r.now()
		if settled.After(now) {
			settled = time.Time{} // the clock was set back
		}
		if !at.covers(now) {
			at = r.spanAt(now)
		}
		if at.tick.After(settled) {
			r.runTick(ctx, at)
			settled = at.tick
			continue
		}
		if demanded.again.After(now.Add(demandPeriod)) {
			demanded.again = now // the clock was set back
		}
		if r.job.demands.pending() && !now.Before(demanded.again) {
			demanded.again = r.runDemand(ctx, &demanded.failures)
			continue
		}
		if demanded.failures > 0 && !r.job.demands.pending() { // another backup has met the demand
			demanded.failures = 0
			r.state.settled()
		}
		r.state.setNext(at.next)
		if left := extraAgain.Sub(now); left <= 0 || left > extraEvery { // the clock can be set back
			extraAgain = now.Add(r.tryExtra(ctx, now))
		}
		r.awaitDemand(ctx, r.pauseAt(at, r.now(), beatEvery))
	}
}

// waitFor waits until begun is closed, for at most firstLimit.
func (r *runner) waitFor(ctx context.Context, begun <-chan struct{}) {
	if begun == nil {
		return
	}
	defer r.pulse.beatDuring(ctx, r.id)()
	_ = wait.SleepOrWake(ctx, firstLimit, begun)
}

// awaitDemand sleeps for d, and reports whether a new demand ended the sleep.
func (r *runner) awaitDemand(ctx context.Context, d time.Duration) (demanded bool) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	case <-r.job.demands.woken():
		return true
	}
	return false
}

// pauseAt limits a pause to one beat and to the time until the next tick.
func (r *runner) pauseAt(at span, now time.Time, d time.Duration) time.Duration {
	d = min(d, beatEvery)
	if !at.next.IsZero() {
		d = min(d, max(at.next.Sub(now), time.Millisecond))
	}
	return d
}

// runTick retries a tick until any daemon has completed it, retries are exhausted, or the next tick is due.
func (r *runner) runTick(ctx context.Context, at span) {
	tick, interval := at.tick, time.Duration(1<<62)
	if !at.next.IsZero() {
		interval = at.next.Sub(tick)
	}
	delay := r.delay(interval)
	if delay > 0 && r.job.urgent != nil && r.job.urgent(ctx) {
		delay = 0
	}
	if !r.waitWithin(ctx, at, delay) {
		return
	}
	for failures := 0; ctx.Err() == nil; {
		if r.job.window > 0 && r.now().Sub(tick) > r.job.window {
			r.log.Info("missed tick not caught up", "tick", tick)
			return
		}
		if r.isPaused(ctx) {
			r.log.Debug("tick postponed by the pause", "tick", tick)
			if !r.waitWithin(ctx, at, pausePoll) {
				return
			}
			continue
		}
		if !r.yieldTick(ctx, at, interval) {
			return
		}
		o, until, err := r.attempt(ctx, claim{tick: tick, ttl: leaseFor(interval), done: r.job.done})
		// Another daemon's lease is checked when it expires, and regularly before, since it can be released.
		delay := min(max(interval/4, time.Second), heldRetry, max(until.Sub(r.now()), time.Second))
		switch {
		case err == nil && o != coord.LeaseHeld:
			return
		case err == nil:
			r.log.Debug("another daemon does this tick", "tick", tick)
		case ctx.Err() != nil:
			return
		default:
			failures++
			delay = backoff(failures, interval)
			line := r.log.With("reason", reason(err), "error", err, "hint", hintOf(err), "tick", tick,
				"attempt", failures)
			if isFinal(err) || failures > r.job.retries || !at.covers(r.now().Add(delay)) {
				line.Error("attempt failed, giving up until the next tick", "next", at.next)
				return
			}
			line.Error("attempt failed, retrying", "in", delay.Round(time.Millisecond))
		}
		if !r.waitWithin(ctx, at, delay) {
			return
		}
	}
}

// errNoRetry marks a failure that a retry could make worse.
var errNoRetry = errors.New("stopped")

// isFinal reports whether a retry is pointless: the work was refused as unsafe, or it found damage.
func isFinal(err error) bool {
	code := fail.ExitCode(err)
	return code == fail.Unsafe || code == fail.Wanting || errors.Is(err, errNoRetry)
}

// waitWithin waits for d of wall time or until a new demand, and reports whether the tick is still the last
// one due.
func (r *runner) waitWithin(ctx context.Context, at span, d time.Duration) bool {
	for until := r.now().Add(d); ; {
		r.pulse.beat(r.id)
		now := r.now()
		if ctx.Err() != nil || !at.covers(now) {
			return false
		}
		if !now.Before(until) {
			return true
		}
		if r.awaitDemand(ctx, r.pauseAt(at, now, until.Sub(now))) {
			until = now
		}
	}
}

// delay returns the random delay after a tick.
func (r *runner) delay(interval time.Duration) time.Duration {
	longest := min(r.job.jitter, interval/10)
	if r.job.window > 0 {
		longest = min(longest, r.job.window/10)
	}
	if longest <= 0 {
		return 0
	}
	return rand.N(longest) //nolint:gosec // a delay is no secret
}

// backoff returns the pause after the n-th failure. It doubles each time, with jitter, and is proportional to
// the schedule's interval.
func backoff(n int, interval time.Duration) time.Duration {
	first := min(backoffFirst, max(interval/20, 100*time.Millisecond))
	longest := min(backoffMax, max(interval/12, first))
	d := first << min(n-1, 20)
	d = min(d, longest)
	return d/2 + rand.N(d/2+1) //nolint:gosec // a delay is no secret
}

// leaseFor returns the duration of a lease: how long a tick waits for a dead daemon.
func leaseFor(interval time.Duration) time.Duration {
	return min(max(interval/2, ttlMin), ttlMax)
}

// wallNow returns the time without its monotonic reading, which stops while a host is suspended.
func wallNow() time.Time { return time.Now().Round(0) }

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
	defer r.after()
	l, o, err := r.underLease(loop, w, r.runJob)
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

// underLease calls run if the claim succeeds. It leaves the job's state alone.
func (r *runner) underLease(loop context.Context, w claim, run func(context.Context) error,
) (*coord.Lease, coord.LeaseOutcome, error) {
	ctx, cancel := context.WithTimeout(r.work, r.job.limit)
	defer cancel()
	defer r.pulse.beatDuring(ctx, r.id)()
	l, o := r.takeLease(ctx, w)
	if o != coord.LeaseMine {
		return l, o, ctx.Err()
	}
	return l, o, r.myTurn(ctx, loop, l, w, run)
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
func (r *runner) myTurn(ctx, loop context.Context, l *coord.Lease, w claim, run func(context.Context) error,
) error {
	result := "done before"
	already, err := w.isDone(ctx)
	switch {
	case err != nil || already:
	case loop.Err() != nil:
		err = errStopping
	default:
		result = "done"
		err = r.runHeld(ctx, l, run)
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

// runHeld calls run and renews the lease. The work outlasts a lost lease: whoever has it may fail too.
func (r *runner) runHeld(ctx context.Context, l *coord.Lease, run func(context.Context) error) error {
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
	return run(ctx)
}

func (r *runner) runJob(ctx context.Context) error {
	r.state.start()
	began := time.Now()
	err := r.job.run(ctx)
	if err == nil {
		r.state.succeed(time.Since(began))
	}
	return err
}

// quorumWithin bounds the question before a snapshot. The snapshot itself waits as long as is configured.
const quorumWithin = 5 * time.Second

// lacksQuorum reports whether this master reaches members, but no quorum. Its snapshot would be stale, and
// would still count as that of the tick.
func (c *cluster) lacksQuorum(ctx context.Context) bool {
	etcd := c.etcd
	etcd.Timeout = min(etcd.Timeout, quorumWithin)
	v, err := etcd.Look(ctx)
	return err == nil && !v.Agreed().Quorum && len(v.Agreed().Members) > 1
}

// yieldTick gives the other daemons a head start while this one is impaired. If none of them does the work, a
// poor result is better than none. It reports whether the tick is still the last one due.
func (r *runner) yieldTick(ctx context.Context, at span, interval time.Duration) bool {
	if r.job.impaired == nil {
		return true
	}
	defer r.pulse.beatDuring(ctx, r.id)()
	until := r.now().Add(min(min(r.job.jitter, interval/10)+ttlMax, interval/2))
	for r.job.impaired(ctx) && r.now().Before(until) {
		if !r.waitWithin(ctx, at, min(beatEvery, until.Sub(r.now()))) {
			return false
		}
	}
	return true
}

// standstillMax is how long a job keeps its lease without progress. No timeout ends a write to a frozen disk.
const standstillMax = 5 * time.Minute

// awaitStandstill returns when a counter has not moved for standstillMax, or when ctx ends.
func awaitStandstill(ctx context.Context, progress *atomic.Uint64) {
	for {
		before := progress.Load()
		ended := wait.Sleep(ctx, standstillMax)
		if ended != nil || progress.Load() == before {
			return
		}
	}
}
