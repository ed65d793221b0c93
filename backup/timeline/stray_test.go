package timeline

import (
	"errors"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
)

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
