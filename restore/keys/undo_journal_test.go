package keys

import (
	"crypto/sha256"
	"fmt"
	"os"
	"testing"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
)

// TestJournal: only the same selection on the same cluster finds a run, until it is a day old.
func TestJournal(t *testing.T) {
	dir := t.TempDir()
	open := func(cluster uint64, selection string) *LastPutBack {
		j, err := OpenLastPutBack(dir, cluster, selection)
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

// TestUnfinishedRunOfPreviousRelease has the file as 0.7.0 names and writes it.
func TestUnfinishedRunOfPreviousRelease(t *testing.T) {
	dir := t.TempDir()
	path := fmt.Sprintf("%s/0000000000000001-%.12x.json", dir, sha256.Sum256([]byte("/a")))
	text := `{"journal":{"began":"` + time.Now().Format(time.RFC3339) +
		`","revision":7,"compared_revision":9,"after":"L2E="},"asked":"--to-revision 7","overwrite":true}`
	must(t, os.WriteFile(path, []byte(text), 0o600))
	j, err := OpenLastPutBack(dir, 1, "/a")
	must(t, err)
	if !j.Describes(9) || j.Revision != 7 || string(j.After) != "/a" || !j.Overwrite || j.Ended != 0 {
		t.Errorf("got %+v", j)
	}
}
