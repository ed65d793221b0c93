package daemon

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/internal/wait"
)

// TestHolderDies checks that another daemon does the tick of a killed one once the lease has expired, and not
// before.
func TestHolderDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T12:00:00Z")
		st, h := newStore(t), &history{}
		tick := time.Now()
		ttl := leaseFor(6 * time.Hour)
		if _, o, err := coord.TakeLease(t.Context(), st, leaseKey("work"),
			coord.LeaseClaim{Holder: "killed", Tick: tick, TTL: ttl}); err != nil || o != coord.LeaseMine {
			t.Fatal(o, err)
		}
		r := newRunner(t, st, "b", job{
			schedule: parse(t, "0 */6 * * *", "UTC"),
			run:      func(context.Context) error { h.add("b"); return nil },
		})
		runFor(5*time.Minute, r)
		runs := h.all()
		if len(runs) != 1 {
			t.Fatalf("runs: %v", runs)
		}
		if after := runs[0].at.Sub(tick); after < ttl || after > ttl+time.Minute {
			t.Errorf("taken over after %s, the lease lasts %s", after, ttl)
		}
		if len(r.state.failures) != 0 {
			t.Errorf("waiting for another daemon counts as a failure: %v", r.state.failures)
		}
	})
}

// TestOthersFailure checks that a daemon that cannot do a tick releases it, and that another one does it.
func TestOthersFailure(t *testing.T) {
	for name, err := range map[string]error{"failed": errors.New("no"), "not allowed": errNotAllowed} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sleepUntil(t, "2026-11-20T12:00:00Z")
				st, h := newStore(t), &history{}
				bad := newRunner(t, st, "bad", job{
					schedule: parse(t, "@hourly", "UTC"), retries: 5,
					run: func(context.Context) error { return err },
				})
				good := newRunner(t, st, "good", job{
					schedule: parse(t, "@hourly", "UTC"), jitter: 3 * time.Minute,
					run: func(context.Context) error { h.add("good"); return nil },
				})
				runFor(4*time.Hour-time.Second, bad, good)
				if n := len(h.all()); n != 4 {
					t.Errorf("%d of 4 ticks were done", n)
				}
			})
		})
	}
}

// TestDeniedOnce is a regression test: each time that a janitor had left nothing to prune, a master warned
// again about its credentials.
func TestDeniedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T12:00:00Z")
		var log strings.Builder
		runs := 0
		r := newRunner(t, newStore(t), "master", job{
			schedule: parse(t, "@hourly", "UTC"),
			run:      func(context.Context) error { runs++; return []error{nil, errNotAllowed}[runs%2] },
		})
		r.log = slog.New(slog.NewTextHandler(&log, nil))
		for reloads := range 2 {
			runFor(5*time.Hour, r)
			if n := strings.Count(log.String(), "do not allow this job"); n != reloads+1 {
				t.Errorf("%d warnings after %d runs and %d reloads", n, runs, reloads)
			}
			r.state.allow()
		}
	})
}

// TestDoneByHand checks that a manual backup after the tick counts for the tick.
func TestDoneByHand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T12:10:00Z")
		h := &history{}
		byHand := time.Now()
		r := newRunner(t, newStore(t), "a", job{
			schedule: parse(t, "@hourly", "UTC"),
			done: func(_ context.Context, tick time.Time) (bool, error) {
				return !byHand.Before(tick),
					nil
			},
			run: func(context.Context) error { h.add("a"); return nil },
		})
		runFor(55*time.Minute, r)
		if runs := h.all(); len(runs) != 1 || runs[0].at.Hour() != 13 {
			t.Errorf("runs: %v, want one at 13:00", runs)
		}
	})
}

// TestStop checks that a run that is nearly done when the daemon stops succeeds, and that another one is
// cancelled and releases its tick at once.
func TestStop(t *testing.T) {
	for _, c := range []struct {
		name  string
		takes time.Duration
		want  coord.LeaseOutcome
	}{{"finished", 8 * time.Second, coord.LeaseDone}, {"cancelled", time.Minute, coord.LeaseMine}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sleepUntil(t, "2026-11-20T12:00:00Z")
				st := newStore(t)
				tick := time.Now()
				r := newRunner(t, st, "a", job{
					schedule: parse(t, "@hourly", "UTC"),
					run: func(ctx context.Context) error {
						_ = wait.Sleep(ctx, c.takes)
						return ctx.Err()
					},
				})
				loop, stopLoop := context.WithCancel(t.Context())
				work, stopWork := context.WithCancel(t.Context())
				r.work = work
				ended := make(chan struct{})
				go func() { defer close(ended); r.loop(loop) }()
				time.Sleep(time.Second)
				stopLoop()
				select {
				case <-ended:
				case <-time.After(stopGrace):
					stopWork()
				}
				<-ended
				stopWork()
				_, o, err := coord.TakeLease(t.Context(), st, leaseKey("work"),
					coord.LeaseClaim{Holder: "b", Tick: tick, TTL: time.Minute})
				if err != nil || o != c.want {
					t.Errorf("the tick is %s for the next daemon, %v; want %s", o, err, c.want)
				}
				if len(r.state.failures) != 0 {
					t.Errorf("stopping counts as a failure: %v", r.state.failures)
				}
				if silent := r.pulse.silent(); len(silent) != 0 || len(r.pulse.last) != 0 {
					t.Errorf("the pulse still waits for %v", r.pulse.last)
				}
			})
		})
	}
}

// TestHung checks that a job that ignores the end of its context makes its loop silent, so that the watchdog
// acts.
func TestHung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T12:00:00Z")
		release := make(chan struct{})
		r := newRunner(t, newStore(t), "a", job{
			schedule: parse(t, "@hourly", "UTC"), limit: 10 * time.Minute,
			run: func(context.Context) error { <-release; return nil },
		})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { defer close(ended); r.loop(ctx) }()
		time.Sleep(10*time.Minute - time.Second)
		if silent := r.pulse.silent(); len(silent) != 0 {
			t.Errorf("silent while the job may still run: %v", silent)
		}
		time.Sleep(staleAfter + 2*time.Second)
		if silent := r.pulse.silent(); len(silent) != 1 {
			t.Errorf("a hung job is not detected: %v", silent)
		}
		cancel()
		close(release)
		<-ended
	})
}
