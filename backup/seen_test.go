package backup

import (
	"path/filepath"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
)

// TestHistoryTimes checks that a change that a later snapshot contains too has the time at which it was
// recorded, not the snapshot's, and that the restore point just before that time does not have the change.
func TestHistoryTimes(t *testing.T) {
	w := newRecorded(t)
	put := func(value string) (object.Revision, time.Time) {
		t.Helper()
		resp, err := w.cli.Put(t.Context(), "key", value)
		if err != nil {
			t.Fatal(err)
		}
		rev := object.Revision(resp.Header.Revision)
		w.through(t, rev)
		return rev, time.Now()
	}
	w.snapshot(t)
	good, _ := put("good")
	before := time.Now()
	mistake, after := put("mistake")
	put("later")
	w.snapshot(t)

	ids := []age.Identity{w.id}
	s, err := point.LocateSpan(t.Context(), w.repo, point.Point{}, point.Point{},
		point.Options{Identities: ids})
	if err != nil {
		t.Fatal(err)
	}
	if s.Snapshot == nil || s.Snapshot.Database.Revision <= mistake {
		t.Fatalf("the history is read from %+v: nothing was tested", s)
	}
	times := map[object.Revision]rebuild.Time{}
	o := ViewOptions{Repo: w.repo, Identities: ids, Scratch: filepath.Join(t.TempDir(), "scratch")}
	for c, err := range History(t.Context(), s, query.Prefix("key"), o) {
		if err != nil {
			t.Fatal(err)
		}
		times[c.Revision] = c.Time
	}
	at := times[mistake]
	if at.By.Before(before) || at.By.After(after) || at.After.After(after) || !times[good].By.Before(at.By) {
		t.Errorf("changed by %v, after %v; want a time from %v to %v", at.By, at.After, before, after)
	}
	l, err := point.Locate(t.Context(), w.repo, point.Point{Time: at.By.Add(-time.Microsecond)},
		point.Options{Identities: ids})
	if err != nil {
		t.Fatal(err)
	}
	if l.Revision != good {
		t.Errorf("just before revision %d, the newest one is %d, want %d", mistake, l.Revision, good)
	}
}
