package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/internal/fail"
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
