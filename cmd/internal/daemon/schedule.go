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
		r.awaitDemand(ctx, r.pauseAt(at, now, beatEvery))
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
