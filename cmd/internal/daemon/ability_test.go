package daemon

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/probe"
)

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
