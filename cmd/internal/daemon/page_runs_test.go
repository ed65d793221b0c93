package daemon

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/daemon/page"
)

// TestPageRuns checks that the page learns how each attempt has ended, and that only the last ones are kept.
func TestPageRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, st := newState(), newStore(t)
		attempt := func(result error) {
			r := newRunner(t, st, "m1", job{run: func(context.Context) error {
				time.Sleep(2 * time.Second)
				return result
			}})
			r.state = s.cluster("main").job("work")
			_, _, _ = r.attempt(t.Context(), claim{tick: time.Now(), ttl: time.Minute})
		}
		var want []page.Run
		for _, test := range []struct {
			result  error
			outcome page.Outcome
			problem string
		}{
			{nil, page.RunSucceeded, ""},
			{errors.New("stream interrupted"), page.RunFailed, "stream interrupted"},
			{fmt.Errorf("%w: access denied", errNotAllowed), page.RunSkipped, "not allowed: access denied"},
			{errPaused, page.RunStopped, ""},
		} {
			attempt(test.result)
			want = append(want, page.Run{
				Job: "work", Ended: time.Now(), Seconds: 2, Outcome: test.outcome, Problem: test.problem,
			})
		}
		if diff := cmp.Diff(want, s.pageModel().Clusters[0].Runs); diff != "" {
			t.Error(diff)
		}
		for range 3 * page.MaxRuns {
			attempt(nil)
		}
		runs := s.pageModel().Clusters[0].Runs
		if len(runs) != page.MaxRuns || !runs[len(runs)-1].Ended.Equal(time.Now()) {
			t.Errorf("kept %+v", runs)
		}
	})
}

// TestPageRunsFromStore: a daemon that has just started shows the snapshots that others have taken, and its
// own only once.
func TestPageRunsFromStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newState()
		c := s.cluster("main")
		stored := func(host string) object.SnapshotID {
			row := verify.Backup{ID: object.NewSnapshotID(time.Now()), Signed: trust.Verdict{Host: host}}
			runs := snapshotRuns(&backup.Listing{Backups: []verify.Backup{row}}, new(timeline.History))
			c.held.page.taken = append(c.held.page.taken, runs...)
			time.Sleep(time.Minute)
			return row.ID
		}
		c.held = holding{host: "m1", page: new(pageBackups)}
		stored("m1") // before the daemon's start
		c.job("snapshot").start()
		stored("m2") // a person's, during the daemon's own run
		c.job("snapshot").noteBackup(stored("m1"))
		c.job("snapshot").succeed(time.Minute)
		var got []string
		for _, r := range s.pageModel().Clusters[0].Runs {
			got = append(got, fmt.Sprint(r.Job, " ", r.Host, " ", r.Seconds))
		}
		if diff := cmp.Diff([]string{"snapshot m1 120", "snapshot m1 0", "snapshot m2 0"}, got); diff != "" {
			t.Error(diff)
		}
	})
}

func TestPageSchedule(t *testing.T) {
	now, s := time.Now(), newState()
	c := s.cluster("main")
	if got := c.pageSchedule(now); got.Takes {
		t.Errorf("without a job: %+v", got)
	}
	c.job("snapshot").setNext(now.Add(time.Hour))
	c.pause.update(coord.Pause{At: now, Until: now.Add(2 * time.Hour)}, now, now)
	want := page.Schedule{Takes: true, Next: now.Add(time.Hour), PausedUntil: now.Add(2 * time.Hour)}
	if diff := cmp.Diff(want, s.pageModel().Clusters[0].Schedule); diff != "" {
		t.Error(diff)
	}
}
