package point

import (
	"testing"
	"time"

	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
)

// TestSeenTimes checks that a revision without a segment has the nearest known bounds on either side.
func TestSeenTimes(t *testing.T) {
	at := func(minute int) time.Time { return time.Date(2026, 12, 1, 12, minute, 0, 0, time.UTC) }
	segment := func(first, last object.Revision, minute int) object.Segment {
		return object.Segment{First: first, Last: last, ID: object.NewSnapshotID(at(minute)), Encrypted: true}
	}
	snapshot := func(rev object.Revision, minute int) *object.Manifest {
		m := &object.Manifest{ID: object.NewSnapshotID(at(minute))}
		m.Database.Revision, m.Source.Seconds = rev, 30
		return m
	}
	s := newSeenTimes(reader{}, []object.Segment{
		segment(11, 20, 10), segment(21, 30, 11),
		segment(41, 50, 20),
	},
		[]*object.Manifest{snapshot(35, 15), snapshot(60, 40)})
	for rev, want := range map[object.Revision]rebuild.Time{
		5:  {By: at(10).Add(time.Millisecond)},
		20: {By: at(10).Add(time.Millisecond)},
		21: {After: at(10), By: at(11).Add(time.Millisecond)},
		33: {After: at(11), By: at(15).Add(30 * time.Second)},
		36: {After: at(15), By: at(20).Add(time.Millisecond)},
		60: {After: at(20), By: at(40).Add(30 * time.Second)},
		61: {After: at(40)},
	} {
		if got := s.whenSeen(t.Context(), rev); !got.After.Equal(want.After) || !got.By.Equal(want.By) ||
			got.Close() {
			t.Errorf("revision %d: %v, want %v", rev, got, want)
		}
	}
}
