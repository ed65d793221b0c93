package timeline

import (
	"testing"
	"time"

	"etcd-steward/backup/coord"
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
