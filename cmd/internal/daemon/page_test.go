package daemon

import (
	"errors"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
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
