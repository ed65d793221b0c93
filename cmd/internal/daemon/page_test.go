package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup"
	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/daemon/page"
)

// TestPageRestorePoint checks that the page promises no revision that cannot be restored. In each case a
// snapshot has revision 100, the listed log ends at 150, and this daemon has since recorded up to 170.
func TestPageRestorePoint(t *testing.T) {
	listed, timeline := time.Now(), object.Timeline{Cluster: 7}
	id := object.NewSnapshotID(listed.Add(-time.Hour))
	type setting struct {
		*backup.AnyMoment
		changes *changesState
		status  recorder.Status
		pending []demand
	}
	for name, test := range map[string]struct {
		change func(*setting)
		want   int64
		gaps   int
	}{
		"recording":        {func(*setting) {}, 170, 0},
		"standby":          {func(s *setting) { s.status.Through = 140 }, 150, 0},
		"etcd is down":     {func(s *setting) { s.status.State = recorder.Reconnecting }, 170, 0},
		"another timeline": {func(s *setting) { s.status.Timeline.Cut++ }, 150, 0},
		"gap since":        {func(s *setting) { s.changes.lastGap = listed.Add(time.Second) }, 150, 0},
		"broken":           {func(s *setting) { s.changes.broken = "a segment is missing" }, 150, 0},
		"snapshot missing": {func(s *setting) { s.pending = []demand{{revision: 160}} }, 150, 0},
		"open gap": {func(s *setting) {
			s.Recorded = []backup.RecordedThrough{{Timeline: timeline, Through: 160}}
			s.Gaps = []backup.MomentGap{{Gap: changelog.Gap{Timeline: timeline, From: 151, To: 160}}}
		}, 150, 1},
		"damaged log": {func(s *setting) {
			s.Windows[0].Verified = []coord.VerifiedRange{{First: 120, Last: 130}}
		}, 100, 1},
		"damage before the snapshot": {func(s *setting) {
			s.Windows[0].Verified = []coord.VerifiedRange{{First: 90, Last: 100}}
		}, 170, 0},
	} {
		s := &setting{
			AnyMoment: &backup.AnyMoment{Windows: []backup.MomentWindow{{
				Window: changelog.Window{
					Timeline: timeline, From: 80, To: 150, Snapshots: []object.SnapshotID{id}, Segments: 3,
				},
				FromTime: id.Time(), Until: listed.Add(-time.Minute),
			}}},
			changes: newChangesState(),
			status: recorder.Status{
				State: recorder.Recording, Timeline: timeline, Through: 170,
				ThroughTime: listed.Add(time.Minute),
			},
		}
		test.change(s)
		s.changes.attach(func() recorder.Status { return s.status }, nil)
		l := &backup.Listing{
			AnyMoment: s.AnyMoment,
			Backups:   []verify.Backup{{ID: id, Time: id.Time(), Timeline: timeline, Revision: 100}},
		}
		got := newPageBackups(l, datedCatalog{&repo.Catalog{}, listed}, string(id)).
			extendedBy(s.changes.unbrokenSince(listed, s.pending))
		if got.Newest.Revision != test.want || len(got.Windows) != 1 || got.Windows[0].Last != test.want ||
			!got.Windows[0].Until.Equal(got.Newest.At) || len(got.Gaps) != test.gaps {
			t.Errorf("%s: %+v, windows %+v, gaps %+v", name, got.Newest, got.Windows, got.Gaps)
		}
		for _, g := range got.Gaps {
			if !g.From.Equal(got.Newest.At) || !g.Until.Equal(listed) {
				t.Errorf("%s: gap %+v does not last from the restore point until the listing", name, g)
			}
		}
	}
}

// TestPageCopies checks that a cluster has findings while a copy is unreadable or behind.
func TestPageCopies(t *testing.T) {
	s := newState()
	waiting := &copies.Lag{Waiting: 1, Since: time.Now().Add(-2 * time.Hour)}
	s.cluster("main").copies = map[string]copyState{
		"disk": {limit: time.Hour, err: errors.New("not mounted")},
		"far":  {limit: time.Hour, lag: waiting},
		"new":  {limit: time.Hour},
		"slow": {limit: 24 * time.Hour, lag: waiting},
	}
	var got []string
	for _, f := range s.pageModel().Clusters[0].Findings {
		got = append(got, f.Next.String())
	}
	slices.Sort(got)
	if !slices.Equal(got, []string{"steward backup copy --to far", "steward backup list --store disk"}) {
		t.Errorf("next steps: %q", got)
	}
}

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
