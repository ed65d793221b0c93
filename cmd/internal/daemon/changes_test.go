package daemon

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/wait"
)

var (
	line  = object.Timeline{Cluster: 7, Cut: 1}
	later = object.Timeline{Cluster: 7, Cut: 2}
)

// recorderReasons returns why a daemon with this recorder, and without other problems, is not ready.
func recorderReasons(changes *changesState, now time.Time, pending []demand) []string {
	c := newState().cluster("main")
	c.changes, c.demands.list = changes, pending
	c.storeAnswered(heldSince(now))
	return c.notReady(now)
}

// TestChangesNotReady checks each reason alone, and that an idle cluster is none.
func TestChangesNotReady(t *testing.T) {
	now := time.Now()
	status := func(s recorder.Status) func(*changesState) {
		return func(c *changesState) { c.attach(func() recorder.Status { return s }, nil) }
	}
	recording := recorder.Status{
		State: recorder.Recording, Through: 7, ThroughTime: now.Add(-5 * time.Second),
	}
	for _, c := range []struct {
		name   string
		change func(*changesState)
		demand []demand
		want   []string
	}{
		{"all well", status(recording), nil, nil},
		{"just begun", func(*changesState) {}, nil, nil},
		{
			"nothing for long", func(c *changesState) { c.since = now.Add(-5 * time.Minute) }, nil,
			[]string{"changes: changes not recorded for 5m0s (limit 2m0s): starting"},
		},
		{
			"idle for a day, and said so",
			status(recorder.Status{
				State: recorder.Recording, Through: 7,
				ThroughTime: now.Add(-time.Second),
			}), nil, nil,
		},
		{
			"dead", status(recorder.Status{
				State: recorder.Reconnecting, Problem: "no voter", Through: 7,
				ThroughTime: now.Add(-3 * time.Minute),
			}), nil,
			[]string{
				"changes: changes after revision 7 not recorded for 3m0s (limit 2m0s): " +
					"reconnecting: no voter",
			},
		},
		{"another daemon records", func(c *changesState) {
			status(recorder.Status{State: recorder.Standby})(c)
			c.since = now.Add(-time.Hour)
			c.setMark(coord.Recorded{Through: 9, Time: now.Add(-time.Minute)})
		}, nil, nil},
		{
			"another daemon does not", func(c *changesState) {
				status(recorder.Status{State: recorder.Standby, Problem: "recorded by b"})(c)
				c.setMark(coord.Recorded{Through: 9, Time: now.Add(-10 * time.Minute)})
			}, nil,
			[]string{
				"changes: changes after revision 9 not recorded for 10m0s (limit 2m0s): standby: " +
					"recorded by b",
			},
		},
		{
			"full", status(recorder.Status{
				State: recorder.SpoolFull, UploadProblem: "put: unreachable",
				ThroughTime: now,
			}), nil,
			[]string{
				"changes: spool full, recording paused until the store accepts uploads: put: unreachable",
			},
		},
		{
			"refused", func(c *changesState) {
				c.setProblem(fail.Refused(errors.New("another cluster"), ""))
			}, nil,
			[]string{"changes: recording refused: another cluster"},
		},
		{"refused before, and works now", func(c *changesState) {
			c.setProblem(fail.Refused(errors.New("another cluster"), ""))
			status(recording)(c)
		}, nil, nil},
		{
			"a gap without its snapshot", status(recording),
			[]demand{{kind: recorder.SignalGap, revision: 40}},
			[]string{"changes: a full snapshot at revision 40 or later is missing (gap)"},
		},
		{"rights changed", status(recording), []demand{{kind: recorder.SignalAuth}}, nil},
		{
			"the store shows a gap", func(c *changesState) {
				status(recording)(c)
				c.setMark(coord.Recorded{Timeline: line, Time: now})
				c.setCatalog(&repo.Catalog{Segments: []object.Segment{{Timeline: line, First: 5, Last: 9}}})
			},
			[]demand{{kind: recorder.SignalGap, revision: 4}},
			[]string{"changes: changes are recorded up to revision 9, but can be restored only up to 0"},
		},
	} {
		s := newChangesState()
		s.configure(2*time.Minute, 1<<30)
		c.change(s)
		if diff := cmp.Diff(c.want, recorderReasons(s, now, c.demand)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}

// TestChangesCounters checks that the counters include those of earlier recorders.
func TestChangesCounters(t *testing.T) {
	s := newChangesState()
	for i := range 3 {
		s.attach(func() recorder.Status {
			return recorder.Status{
				State: recorder.Recording, Events: 10, Segments: 2, Bytes: 100,
				UploadFailures: 1, Reconnects: 1, Turns: 1, Healed: 1,
			}
		}, nil)
		n := int64(i + 1)
		for during := range 2 {
			if got := s.status(); got.Events != 10*n || got.Segments != 2*n || got.Bytes != 100*n ||
				got.UploadFailures != n || got.Reconnects != n || got.Turns != n || got.Healed != n {
				t.Errorf("after %d recorders (ended: %d): %+v", n, during, got)
			}
			if during == 0 {
				s.detach()
			}
		}
	}
}

// TestPace checks for every flush interval that a handover ends before the other daemons become unready, and
// that the mark is written more than once meanwhile.
func TestPace(t *testing.T) {
	for _, flush := range []time.Duration{time.Second, 10 * time.Second, time.Minute, time.Hour} {
		p := paceOf(config.Changes{Flush: config.Duration(flush)})
		if p.limit < 2*p.mark+flush || p.limit < p.turn+p.mark+flush || p.turn < 5*time.Second ||
			p.turn > 30*time.Second || p.mark > time.Minute || p.progress > 5*time.Second {
			t.Errorf("flush %s: %+v", flush, p)
		}
	}
	if p := paceOf(config.Changes{Flush: config.Duration(10 * time.Second)}); p.limit > 4*time.Minute {
		t.Errorf("by default, a dead recorder is detected after %s", p.limit)
	}
}

// offline is the revision of a snapshot that was not streamed from etcd.
const offline object.Revision = 1000

func always(repo.Entry) bool { return true }

// TestDemandMet checks that a demand with a revision is met by a snapshot of that revision and timeline,
// whenever it began, and one without by a later snapshot.
func TestDemandMet(t *testing.T) {
	now := time.Now()
	at := func(ago time.Duration, tl object.Timeline, rev object.Revision) repo.Entry {
		return repo.Entry{Timeline: tl, Revision: rev, ID: object.NewSnapshotID(now.Add(-ago))}
	}
	gap := demand{kind: recorder.SignalGap, timeline: line, revision: 40, at: now}
	auth := demand{kind: recorder.SignalAuth, timeline: line, at: now}
	other := object.Timeline{Cluster: line.Cluster + 1, Cut: 1}
	for _, c := range []struct {
		name string
		d    demand
		e    repo.Entry
		want bool
	}{
		{"later, and lagging", gap, at(-time.Minute, line, 39), false},
		{"exact", gap, at(-time.Minute, line, 40), true},
		{"earlier, and far enough", gap, at(time.Minute, line, 41), true},
		{
			"of the timeline before",
			demand{kind: recorder.SignalGap, timeline: later, revision: 40, at: now},
			at(0, line, 41), false,
		},
		{"of the timeline that followed: none of this one can come", gap, at(0, later, 1), true},
		{"of the timeline that followed, but from before the demand", gap, at(time.Minute, later, 1), false},
		{"of the cluster that replaced this one", gap, at(0, other, 1), true},
		{"of another cluster, from before the demand", gap, at(time.Minute, other, 99), false},
		{"of another cluster, but made from its change log", gap, at(0, other, offline), false},
		{"rights before", auth, at(time.Second, line, 99), false},
		{"rights after", auth, at(0, line, 1), true},
		{"rights after, but made from a change log", auth, at(0, line, offline), false},
		{"made from a change log, and far enough", gap, at(0, line, offline), true},
		{"dated in the future", auth, at(-time.Hour, line, 1), false},
	} {
		if got := c.d.metBy(c.e, func(e repo.Entry) bool { return e.Revision != offline }); got != c.want {
			t.Errorf("%s: %t, want %t", c.name, got, c.want)
		}
	}
	d := newDemands()
	d.add(gap)
	d.add(auth)
	gap.revision = 50
	d.add(gap)
	if all := d.all(); len(all) != 2 {
		t.Errorf("demands of one kind were not merged: %+v", all)
	}
	d.removeMet([]repo.Entry{at(0, line, 45)}, always, always)
	if all := d.all(); len(all) != 1 || all[0].revision != 50 {
		t.Errorf("left: %+v, want the newer gap", all)
	}
	restored := demand{
		kind: recorder.SignalFirst, timeline: object.Timeline{Cluster: 8, Cut: 1}, revision: 9,
		at: now,
	}
	d.add(restored)
	if all := d.all(); len(all) != 1 || all[0] != restored {
		t.Errorf("left: %+v, want only the demand of the restored cluster", all)
	}
}

// demandRig is a set of runners, of several daemons, whose job is demanded.
type demandRig struct {
	mu  sync.Mutex
	rev object.Revision // of the newest snapshot
	h   history
}

func (g *demandRig) runner(t *testing.T, st *clockedStore, who string, d *demands, takes time.Duration,
	err func() error,
) *runner {
	t.Helper()
	look := func(context.Context, time.Time) (bool, error) {
		g.mu.Lock()
		defer g.mu.Unlock()
		e := repo.Entry{Timeline: line, Revision: g.rev, ID: object.NewSnapshotID(time.Now())}
		d.removeMet([]repo.Entry{e}, always, always)
		return !d.pending(), nil
	}
	return newRunner(t, st, who, job{
		schedule: parse(t, "0 0 1 1 *", "UTC"), retries: 3, demands: d, met: look,
		done: func(context.Context, time.Time) (bool, error) { return true, nil },
		run: func(ctx context.Context) error {
			g.h.add(who)
			_ = wait.Sleep(ctx, takes)
			if e := err(); e != nil {
				return e
			}
			g.mu.Lock()
			defer g.mu.Unlock()
			g.rev += 10
			return ctx.Err()
		},
	})
}

func well() error { return nil }

// TestDemandAtOnce checks that one of several daemons with the same demand meets it at once, and only once.
func TestDemandAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T12:00:30Z")
		g, st := &demandRig{}, newStore(t)
		var runners []*runner
		began := time.Now()
		for i := range 3 {
			d := newDemands()
			runners = append(runners, g.runner(t, st, fmt.Sprint("master", i), d, 8*time.Second, well))
			time.AfterFunc(10*time.Second+time.Duration(i)*time.Millisecond, func() {
				d.add(demand{kind: recorder.SignalGap, timeline: line, revision: 5, at: wallNow()})
			})
		}
		runFor(5*time.Minute, runners...)
		runs := g.h.all()
		if len(runs) != 1 || runs[0].at.Sub(began) > 11*time.Second {
			t.Errorf("began at %s, runs %v, want one at once", began, runs)
		}
		for _, r := range runners {
			if r.job.demands.pending() || len(r.state.failures) != 0 {
				t.Errorf("%s: still %v, failures %v", r.holder, r.job.demands.all(), r.state.failures)
			}
		}
	})
}

// TestDemandAgain checks that a snapshot that lags behind the demand is followed by another one, and that
// constant demands take a tenth of the time.
func TestDemandAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T12:00:30Z")
		g, d := &demandRig{}, newDemands()
		r := g.runner(t, newStore(t), "a", d, time.Minute, well)
		d.add(demand{kind: recorder.SignalGap, timeline: line, revision: 25, at: wallNow()})
		runFor(59*time.Minute, r)
		if runs := g.h.all(); len(runs) != 3 || d.pending() {
			t.Errorf("runs %v, left %v, want three until the revision is reached", runs, d.all())
		}
		more := newDemands()
		r = g.runner(t, newStore(t), "a", more, time.Minute, func() error {
			more.add(demand{kind: recorder.SignalAuth, timeline: line, revision: 1 << 40, at: wallNow()})
			return nil
		})
		more.add(demand{kind: recorder.SignalAuth, timeline: line, revision: 1 << 40, at: wallNow()})
		before := len(g.h.all())
		runFor(10*time.Hour, r)
		if n := len(g.h.all()) - before; n < 40 || n > 60 {
			t.Errorf("%d runs of a minute within ten hours, want about 54", n)
		}
	})
}

// TestDemandFails checks that a failed demand is retried with pauses, and that scheduled ticks are done
// meanwhile.
func TestDemandFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T12:00:30Z")
		g, d := &demandRig{}, newDemands()
		well := time.Now().Add(30 * time.Minute)
		r := g.runner(t, newStore(t), "a", d, 0, func() error {
			if time.Now().Before(well) {
				return errors.New("etcd is away")
			}
			return nil
		})
		d.add(demand{kind: recorder.SignalFirst, timeline: line, revision: 5, at: wallNow()})
		runFor(2*time.Hour, r)
		runs := g.h.all()
		if d.pending() || len(runs) < 8 || len(runs) > 40 {
			t.Errorf("%d runs, left %v", len(runs), d.all())
		}
		if last := runs[len(runs)-1].at; last.Before(well) || last.Sub(well) > 5*time.Minute+time.Second {
			t.Errorf("met at %s, possible since %s", last, well)
		}
	})
}

// TestDemandWakes checks that a demand ends the pause after a failed tick: the cause may be gone.
func TestDemandWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sleepUntil(t, "2026-11-20T12:00:30Z")
		g, d := &demandRig{}, newDemands()
		var back atomic.Bool
		r := g.runner(t, newStore(t), "a", d, 0, func() error {
			if !back.Load() {
				return errors.New("etcd is away")
			}
			return nil
		})
		r.job.done, r.job.retries = nil, 1000
		r.job.schedule = parse(t, "0 */12 * * *", "UTC")
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { defer close(ended); r.loop(ctx) }()
		time.Sleep(6 * time.Hour)
		back.Store(true)
		before := len(g.h.all())
		d.add(demand{kind: recorder.SignalFirst, timeline: line, revision: 5, at: wallNow()})
		time.Sleep(time.Second)
		if n := len(g.h.all()) - before; n != 1 {
			t.Errorf("%d runs within a second of the demand", n)
		}
		cancel()
		<-ended
	})
}

// TestFutureMark checks that a recorder's mark dated hours ahead, by a wrong clock or on purpose, does not
// hide from readiness and metrics that changes are not recorded.
func TestFutureMark(t *testing.T) {
	c := newChangesState()
	c.configure(time.Minute, 1)
	c.since = time.Now().Add(-time.Hour)
	c.setMark(coord.Recorded{
		Timeline: object.Timeline{Cluster: 1, Cut: 1}, Through: 9,
		Time: time.Now().Add(6 * time.Hour),
	})
	if why := recorderReasons(c, time.Now(), nil); len(why) == 0 {
		t.Error("ready although nothing has been recorded for an hour")
	}
	if _, at := c.recorded(c.status()); at.After(time.Now()) {
		t.Errorf("recorded as of %v", at)
	}
	c.setMark(coord.Recorded{
		Timeline: object.Timeline{Cluster: 1, Cut: 1}, Through: 9,
		Time: time.Now().Add(time.Minute),
	})
	if why := recorderReasons(c, time.Now(), nil); len(why) != 0 {
		t.Errorf("not ready because of a clock that is a minute ahead: %v", why)
	}
}
