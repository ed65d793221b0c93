package putback

import (
	"testing"
	"time"
)

// TestJournal: only the same command on the same cluster finds a run, until it is finished or a day old.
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
	if !open(2, "apply").Began.IsZero() || !open(1, "apply --overwrite").Began.IsZero() {
		t.Error("another cluster or command finds it")
	}
	must(t, j.Finish())
	finished := open(1, "apply")
	j.Began = time.Now().Add(-25 * time.Hour)
	must(t, j.Save())
	if !finished.Began.IsZero() || !open(1, "apply").Began.IsZero() {
		t.Error("a finished or old run is continued")
	}
}
