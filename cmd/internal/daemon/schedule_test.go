package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// TestOneDaemonPerTick checks that three daemons with one schedule do every tick once and in time.
func TestOneDaemonPerTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T11:55:30Z")
		st, h := newStore(t), &history{}
		var runners []*runner
		for i := range 3 {
			who := fmt.Sprint("master", i)
			runners = append(runners, newRunner(t, st, who, job{
				schedule: parse(t, "*/10 * * * *", "UTC"), jitter: 30 * time.Second,
				run: func(context.Context) error { h.add(who); time.Sleep(90 * time.Second); return nil },
			}))
		}
		start := time.Now()
		runFor(2*time.Hour, runners...)
		runs := h.all()
		// The tick of 11:50 is caught up at once. Then come those from 12:00 to 13:50.
		if len(runs) != 13 {
			t.Fatalf("%d runs, want 13: %v", len(runs), runs)
		}
		if late := runs[0].at.Sub(start); late > 30*time.Second {
			t.Errorf("the missed tick was caught up after %s", late)
		}
		for i, r := range runs[1:] {
			tick := time.Date(2026, 11, 20, 12, 10*i, 0, 0, time.UTC)
			if late := r.at.Sub(tick); late < 0 || late > 30*time.Second {
				t.Errorf("tick %s was done at %s", tick, r.at)
			}
		}
	})
}

// TestFirstBackupAtOnce checks that the first backup of an empty repository skips the jitter, and is still
// taken by one daemon only. Later ticks have jitter.
func TestFirstBackupAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T11:30:00Z")
		st, h := newStore(t), &history{}
		var runners []*runner
		for i := range 3 {
			who := fmt.Sprint("master", i)
			runners = append(runners, newRunner(t, st, who, job{
				schedule: parse(t, "@hourly", "UTC"), jitter: 5 * time.Minute,
				urgent: func(context.Context) bool { return len(h.all()) == 0 },
				run:    func(context.Context) error { h.add(who); time.Sleep(10 * time.Second); return nil },
			}))
		}
		start := time.Now()
		runFor(20*time.Minute, runners...)
		runs := h.all()
		if len(runs) != 1 || runs[0].at.Sub(start) > time.Second {
			t.Fatalf("runs %v, want one at %v", runs, start)
		}
		runFor(30*time.Minute, runners...)
		if runs = h.all(); len(runs) != 2 || runs[1].at.Equal(start.Add(30*time.Minute)) {
			t.Errorf("runs %v, want the second one after its jitter", runs)
		}
	})
}

// TestJitter checks that daemons are spread over the jitter, and never beyond a tenth of the interval.
func TestJitter(t *testing.T) {
	for _, c := range []struct {
		jitter, interval, longest time.Duration
	}{
		{30 * time.Second, 6 * time.Hour, 30 * time.Second},
		{30 * time.Second, 5 * time.Second, 500 * time.Millisecond},
		{0, time.Hour, 0},
	} {
		r := &runner{job: job{jitter: c.jitter}}
		var least, most time.Duration = time.Hour, 0
		for range 2000 {
			d := r.delay(c.interval)
			least, most = min(least, d), max(most, d)
		}
		if most > c.longest || most < c.longest*9/10 || least > c.longest/10 {
			t.Errorf("jitter %s of %s: delays from %s to %s, want 0 to %s", c.jitter, c.interval, least, most,
				c.longest)
		}
	}
}

// TestClocksGoForward checks that a backup is taken in the night in which 02:30 does not exist.
func TestClocksGoForward(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-03-28T12:00:00Z")
		h := &history{}
		r := newRunner(t, newStore(t), "a", job{
			schedule: parse(t, "30 2 * * *", "Europe/Berlin"),
			run:      func(context.Context) error { h.add("a"); return nil },
		})
		runFor(48*time.Hour, r)
		var got []string
		for _, run := range h.all() {
			got = append(got, run.at.Format(time.RFC3339))
		}
		want := []string{"2026-03-28T12:00:00Z", "2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"}
		if !slices.Equal(got, want) {
			t.Errorf("runs at %v, want %v", got, want)
		}
	})
}

// TestSuspended checks that after a suspension over several ticks, the last one is caught up at once, and
// only that one.
func TestSuspended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T12:00:30Z")
		h := &history{}
		var mu sync.Mutex
		var slept time.Duration
		r := newRunner(t, newStore(t), "a", job{
			schedule: parse(t, "@hourly", "UTC"),
			run:      func(context.Context) error { h.add("a"); return nil },
		})
		r.now = func() time.Time {
			mu.Lock()
			defer mu.Unlock()
			return time.Now().Add(slept)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { defer close(ended); r.loop(ctx) }()
		time.Sleep(10 * time.Minute)
		if n := len(h.all()); n != 1 {
			t.Fatalf("%d runs before the suspension", n)
		}
		mu.Lock()
		slept = 5 * time.Hour // timers do not advance meanwhile
		mu.Unlock()
		woke := time.Now()
		time.Sleep(10 * time.Minute)
		runs := h.all()
		if len(runs) != 2 || runs[1].at.Sub(woke) > beatEvery {
			t.Errorf("resumed at %s, runs at %v", woke, runs)
		}
		// A clock that is set back by a day does not stop the schedule for a day.
		mu.Lock()
		slept = -24 * time.Hour
		mu.Unlock()
		time.Sleep(70 * time.Minute)
		// Doing work twice is harmless. Ticks that a clock one day ahead marked as done must not stop the
		// schedule for a day.
		if n := len(h.all()); n != 4 {
			t.Errorf("%d runs, want 4: one for each tick since the clock went back", n)
		}
		cancel()
		<-ended
	})
}

// TestRetries checks that a failed job is retried with growing pauses, never past the next tick, and never
// after a refusal.
func TestRetries(t *testing.T) {
	for _, c := range []struct {
		name          string
		schedule      string
		retries       int
		err           error
		within        time.Duration
		atLeast, most int
	}{
		{"grows", "0 */6 * * *", 30, errors.New("no"), 6*time.Hour - time.Second, 15, 31},
		{"bounded", "0 */6 * * *", 3, errors.New("no"), 6*time.Hour - time.Second, 4, 4},
		{"fast schedule", "@every 5s", 30, errors.New("no"), 60 * time.Second, 30, 400},
		{"refused", "0 */6 * * *", 30, fail.Refused(errors.New("no"), ""), 6*time.Hour - time.Second, 1, 1},
		{
			"damage", "0 */6 * * *", 30, fail.New(fail.Wanting, errors.New("no"), ""),
			6*time.Hour - time.Second,
			1, 1,
		},
		// once per tick: the permission may have been granted since
		{"not allowed", "*/10 * * * *", 30, fmt.Errorf("%w: no", errNotAllowed), 3 * time.Hour, 18, 18},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sleepUntil(t, "2026-11-20T12:00:00Z")
				h := &history{}
				r := newRunner(t, newStore(t), "a", job{
					schedule: parse(t, c.schedule, "UTC"), retries: c.retries,
					run: func(context.Context) error { h.add("a"); return c.err },
				})
				runFor(c.within, r)
				runs := h.all()
				if len(runs) < c.atLeast || len(runs) > c.most {
					t.Errorf("%d attempts, want %d to %d", len(runs), c.atLeast, c.most)
				}
				if n := r.state.failures["other"] + r.state.failures["refused"] +
					r.state.failures["found-wanting"]; !errors.Is(c.err, errNotAllowed) &&
					n != uint64(len(runs)) {
					t.Errorf("%d failures counted for %d attempts: %v", n, len(runs), r.state.failures)
				}
			})
		})
	}
}

// A tick that was missed is not done: the last failure stands. No jitter may cause a miss.
func TestWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T03:00:00Z")
		h := &history{}
		r := newRunner(t, newStore(t), "a", job{
			schedule: parse(t, "0 3 20 * *", "UTC"), window: time.Hour, jitter: 48 * time.Hour,
			run: func(context.Context) error { h.add("a"); return errors.New("no") },
		})
		runFor(2*time.Hour, r)
		runFor(time.Hour, r) // as after a reload
		if _, failure := r.state.progress(time.Now()); len(h.all()) != 1 || failure == nil {
			t.Errorf("%d attempts and failure %v, want one that has failed", len(h.all()), failure)
		}
	})
}

func TestPauseIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		r := newRunner(t, newStore(t), "a", job{
			schedule: parse(t, "@daily", "UTC"),
			run: func(context.Context) error {
				if attempts++; attempts == 1 {
					return errPaused
				}
				return nil
			},
		})
		runFor(time.Hour, r)
		if attempts != 2 || len(r.state.failures) != 0 {
			t.Errorf("%d attempts with failures %v, want two without", attempts, r.state.failures)
		}
	})
}

// TestBackoff checks the bounds for every schedule and any number of failures.
func TestBackoff(t *testing.T) {
	for _, interval := range []time.Duration{
		time.Second, 5 * time.Second, time.Minute, 6 * time.Hour,
		30 * 24 * time.Hour,
	} {
		for n := 1; n < 200; n++ {
			d := backoff(n, interval)
			if d < 50*time.Millisecond || d > backoffMax || d > max(interval/12, 100*time.Millisecond) {
				t.Fatalf("backoff(%d, %s) = %s", n, interval, d)
			}
		}
	}
	if first := backoff(1, 6*time.Hour); first > backoffFirst {
		t.Errorf("the first retry waits %s", first)
	}
}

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

func TestImpairedDaemonGoesLast(t *testing.T) {
	for _, want := range []string{"sound", "impaired"} {
		synctest.Test(t, func(t *testing.T) {
			st := newStore(t)
			var h history
			daemon := func(who string, jitter time.Duration) *runner {
				return newRunner(t, st, who, job{
					schedule: parse(t, "0 * * * *", "UTC"), jitter: jitter,
					impaired: func(context.Context) bool { return who == "impaired" },
					run:      func(context.Context) error { h.add(who); return nil },
				})
			}
			runFor(150*time.Minute, daemon("impaired", 0), daemon(want, 30*time.Second))
			runs := h.all()
			if len(runs) != 3 || slices.ContainsFunc(runs, func(r ran) bool { return r.who != want }) {
				t.Errorf("runs %v, want three by a daemon that is %s", runs, want)
			}
		})
	}
}

func TestHungJobLosesItsTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newStore(t)
		var h history
		hung := job{schedule: parse(t, "0 * * * *", "UTC"), progress: new(atomic.Uint64)}
		sound := hung
		hung.run = func(context.Context) error { time.Sleep(20 * time.Minute); return nil }
		sound.run = func(context.Context) error { h.add("sound"); return nil }
		sound.first = make(chan struct{})
		runFor(10*time.Minute, newRunner(t, st, "hung", hung), newRunner(t, st, "sound", sound))
		if len(h.all()) != 1 {
			t.Errorf("the other daemon ran %v", h.all())
		}
	})
}

func TestMetDemandEndsFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := job{
			schedule: parse(t, "0 * * * *", "UTC"), demands: newDemands(),
			done: func(context.Context, time.Time) (bool, error) { return true, nil },
			met:  func(context.Context, time.Time) (bool, error) { return false, errors.New("the store is away") },
		}
		j.demands.add(demand{kind: demandLost})
		time.AfterFunc(time.Minute, j.demands.clear)
		r := newRunner(t, newStore(t), "m1", j)
		runFor(2*time.Minute, r)
		if len(r.state.failures) == 0 || r.state.lastErr != nil {
			t.Errorf("after the failures %v, the job fails with %v", r.state.failures, r.state.lastErr)
		}
	})
}

func TestNewClusterIDAwaitsBackups(t *testing.T) {
	for _, breaks := range [][]string{nil, {"the cluster ID changed"}} {
		c := &cluster{state: newState().cluster("main"), health: newHealthState()}
		readStore := func() {
			b := health.Backup{Read: time.Now(), Newest: time.Now(), Breaks: breaks}
			c.health.history.Settle(&b)
			c.state.storeAnswered(holding{backup: b})
		}
		reportsChange := func(id uint64) bool {
			v := wellView(time.Now())
			for i := range v.Answers {
				v.Answers[i].ClusterID = id
			}
			(&watcher{
				state: c.health, awaitsBackups: c.awaitsBackups, here: func(string) bool { return false },
				certificates: func() []health.Certificate { return nil },
				survey:       func(context.Context, probe.Options) (*probe.View, error) { return v, nil },
			}).surveyOnce(t.Context(), slog.New(slog.DiscardHandler))
			return len(ofKind(c.health.findings(), health.ClusterChanged)) > 0
		}
		readStore()
		early := reportsChange(7) || reportsChange(8)
		readStore()
		late := reportsChange(8)
		if early || late != (breaks != nil) {
			t.Errorf("breaks %q: reported before the store was read: %t; afterwards: %t", breaks, early, late)
		}
	}
}

func TestSnapshotAfterCorrupt(t *testing.T) {
	c := &cluster{state: newState().cluster("main"), health: newHealthState(), maxAge: time.Hour}
	m := &object.Manifest{ID: object.NewSnapshotID(time.Now().Add(-time.Minute))}
	m.Database.Alarms = []string{"CORRUPT"}
	c.state.storeAnswered(holding{newest: m})
	for _, alarms := range [][]probe.Alarm{{{Kind: "CORRUPT"}}, nil} {
		v := wellView(time.Now())
		v.Answers[0].Alarms = alarms
		c.health.recordSurvey(v, nil, nil)
		c.demandAfterAlarm()
		if c.state.demands.pending() != (alarms == nil) {
			t.Errorf("with the alarms %v, the demands are %v", alarms, c.state.demands.all())
		}
	}
}
