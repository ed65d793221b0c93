package timeline

import (
	"errors"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
)

// TestAdmitWithoutBackups: a claim that no backup has followed must not keep another cluster from being
// backed up. A daemon leaves one if the store is emptied, and etcd is restored before its next snapshot.
func TestAdmitWithoutBackups(t *testing.T) {
	for name, c := range map[string]struct {
		claimed  time.Duration
		then     func(writer)
		admitted bool
	}{
		"an old claim":                   {claimed: time.Hour, admitted: true},
		"the first snapshot is underway": {claimed: time.Second},
		"a backup":                       {claimed: time.Hour, then: func(w writer) { w.backUp(a1, 5, time.Hour) }},
		"a running recorder": {claimed: time.Hour, then: func(w writer) {
			w.check(w.repo.Marks().PutRecorded(w.Context(), coord.Recorded{Timeline: a1, Time: time.Now()}))
		}},
	} {
		w := newWriter(t, repotest.StoreOf(t), nil)
		w.check(w.repo.Admit(t.Context(), a1.Cluster, time.Now().Add(-c.claimed)))
		if c.then != nil {
			c.then(w)
		}
		err := w.history().Admit(t.Context(), Cluster{ID: b1.Cluster}, time.Now())
		if (err == nil) != c.admitted {
			t.Errorf("%s: got %v, want admitted: %t", name, err, c.admitted)
		}
	}
}

func TestReplacedClusterStaysStray(t *testing.T) {
	w := newWriter(t, repotest.StoreOf(t), repotest.NewHost(t, "m1").Policy())
	w.backUp(a1, 450, 2*day)
	w.restoreAsB(1000, day+time.Hour)
	w.backUp(b1, 1000, day)
	old := Cluster{ID: a1.Cluster, Revision: 460, Host: "m2"}
	expect := func(when string, want error) {
		t.Helper()
		err := w.history().Yield(t.Context(), old, "", LiveGrace)
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", when, err, want)
		}
	}
	expect("the restored cluster has long stopped", nil)
	old.Beside = []object.ClusterID{b1.Cluster}
	expect("it answers", ErrStray)
	old.Beside = nil
	expect("it reboots", ErrStray)

	w.backUp(a1, 460, -time.Second)
	open := w.history().Open()
	if len(open) > 0 {
		t.Errorf("the old cluster is the default again, and has the breaks %v", open)
	}
}
