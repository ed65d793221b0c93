package putback

import (
	"testing"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
)

// TestJournal: only the same selection on the same cluster finds a run, until it is a day old.
func TestJournal(t *testing.T) {
	dir := t.TempDir()
	open := func(cluster uint64, command string) *Journal {
		j, err := OpenJournal(dir, cluster, command)
		must(t, err)
		return j
	}
	j := open(1, "apply")
	j.Began, j.Revision, j.Compared = time.Now(), 7, 9
	must(t, j.Advance([]byte("\xffkey")))
	got := open(1, "apply")
	if got.Revision != 7 || got.Compared != 9 || string(got.After) != "\xffkey" {
		t.Errorf("got %+v", got)
	}
	if !open(2, "apply").Began.IsZero() || !open(1, "other keys").Began.IsZero() {
		t.Error("another cluster or selection finds it")
	}
	must(t, j.Finish(12))
	for revision, want := range map[object.Revision]bool{6: false, 7: false, 8: true, 11: true, 12: false} {
		if open(1, "apply").IsUndoneBy(&point.Located{Revision: revision}) != want {
			t.Errorf("revision %d undoes the run: want %v", revision, want)
		}
	}
	j.Began = time.Now().Add(-25 * time.Hour)
	must(t, j.Save())
	if !open(1, "apply").Began.IsZero() {
		t.Error("an old run is remembered")
	}
}
