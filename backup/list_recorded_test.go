package backup

import (
	"testing"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// TestRecordedThrough checks that the progress of a log is the later one of its mark and its segments, and
// that a timeline has ended if its cluster was restored, but not if its recorder is dead.
func TestRecordedThrough(t *testing.T) {
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	at := func(minutes int) time.Time { return now.Add(time.Duration(minutes) * time.Minute) }
	line := func(cluster object.ClusterID, cut uint32) object.Timeline {
		return object.Timeline{Cluster: cluster, Cut: cut}
	}
	mark := func(l object.Timeline, minutes int) coord.Recorded {
		return coord.Recorded{Timeline: l, Through: 15, Highest: 16, Time: at(minutes)}
	}
	segment := object.Segment{Timeline: line(1, 1), First: 16, Last: 25, ID: object.NewSnapshotID(at(-1))}
	restored := []repo.Successor{{ClusterID: 2, From: "x", Restored: at(-60)}}
	for name, c := range map[string]struct {
		marked   []coord.Recorded
		segments []object.Segment
		through  object.Revision
		time     time.Time
		ended    string
	}{
		"the mark is behind": {
			[]coord.Recorded{mark(line(1, 1), -2)},
			[]object.Segment{segment},
			25, at(-1),
			"",
		},
		"the first mark": {
			[]coord.Recorded{{Timeline: line(1, 1)}},
			[]object.Segment{segment},
			25,
			at(-1), "",
		},
		"nobody records": {[]coord.Recorded{mark(line(1, 1), -90)}, nil, 15, at(-90), ""},
		"restored": {
			[]coord.Recorded{mark(line(1, 1), -90), mark(line(2, 1), -30)},
			nil, 15,
			at(-90), "restored as timeline 0000000000000002-1",
		},
		"restored, not used yet": {
			[]coord.Recorded{mark(line(1, 1), -1), mark(line(2, 1), -30)},
			nil, 15,
			at(-1), "",
		},
		"cut": {
			[]coord.Recorded{mark(line(1, 1), -90), mark(line(1, 2), -30)},
			nil, 15,
			at(-90), "continued as timeline 0000000000000001-2",
		},
		"the restored cluster": {
			[]coord.Recorded{mark(line(2, 1), -90), mark(line(1, 1), -30)},
			nil, 15,
			at(-90), "",
		},
	} {
		got := recordedThrough(c.marked, &repo.Catalog{Segments: c.segments}, restored, now)[0]
		if got.Through != c.through || !got.Time.Equal(c.time) || got.Ended != c.ended ||
			got.Highest < got.Through {
			t.Errorf("%s: %+v, want revision %d at %v, ended %q", name, got, c.through, c.time, c.ended)
		}
	}
	if got := recordedThrough([]coord.Recorded{{Timeline: line(1, 1)}}, &repo.Catalog{}, nil,
		now); len(got) > 0 {
		t.Errorf("a log without stored changes: %+v", got)
	}
}

// TestSeveralRestores: cluster 7 was restored as 3, that as 9, and then 7 again, as 1.
func TestSeveralRestores(t *testing.T) {
	at := func(hour int) time.Time { return time.Date(2026, 12, 1, hour, 0, 0, 0, time.UTC) }
	line := func(id object.ClusterID) object.Timeline { return object.Timeline{Cluster: id, Cut: 1} }
	marked := []coord.Recorded{
		{Timeline: line(1), Time: at(7)},
		{Timeline: line(3), Time: at(3)},
		{Timeline: line(7), Time: at(1)},
		{Timeline: line(9), Time: at(5)},
	}
	a := AnyMoment{Recorded: recordedThrough(marked, &repo.Catalog{}, []repo.Successor{
		{ClusterID: 1, Timeline: line(7), Restored: at(6)},
		{ClusterID: 3, Timeline: line(7), Restored: at(2)},
		{ClusterID: 9, Timeline: line(3), Restored: at(4)},
	}, at(8))}
	for _, m := range marked {
		a.Windows = append(a.Windows, MomentWindow{
			Window: changelog.Window{Timeline: m.Timeline}, Until: m.Time,
		})
	}
	a.sortByTime()
	for i, want := range []RecordedThrough{
		{Timeline: line(7), Ended: "restored as timeline " + line(3).String()},
		{Timeline: line(3), Ended: "restored as timeline " + line(9).String()},
		{Timeline: line(9), Ended: "replaced by timeline " + line(1).String()},
		{Timeline: line(1)},
	} {
		w, r := a.Windows[i], a.Recorded[i]
		if w.Timeline != want.Timeline || r.Timeline != want.Timeline || r.Ended != want.Ended {
			t.Errorf("row %d: %s, %s %q; want %s %q", i, w.Timeline, r.Timeline, r.Ended, want.Timeline, want.Ended)
		}
	}
}

func TestPrunedRevisionsGetNoReason(t *testing.T) {
	recorded := []coord.Recorded{{Gaps: []coord.RecordedGap{{From: 65, To: 96, Reason: "compacted"}}}}
	got, _ := explainGap(changelog.Gap{From: 57, To: 447}, nil, recorded, nil)
	if got.Reason != "65 to 96: compacted; the others are no longer stored" {
		t.Errorf("the reason is %q", got.Reason)
	}
}
