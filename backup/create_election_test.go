package backup

import (
	"context"
	"iter"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
)

// heldListing is a store that lists nothing until it is released.
type heldListing struct {
	store.Store
	released <-chan struct{}
}

func (h heldListing) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	select {
	case <-h.released:
	case <-ctx.Done():
	}
	return h.Store.List(ctx, prefix, after)
}

// TestElectionDuringListing is a regression test. An election and another backup came between the survey and
// a slow listing. The raft term seemed to have gone backwards, and the snapshot began a new timeline.
func TestElectionDuringListing(t *testing.T) {
	etcd := lab.StartEtcd(t, lab.EtcdOptions{})
	_, st := directory(t)
	surveyed, released, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	slow := createOptions(t, heldListing{st, released}, etcd)
	signal := sync.OnceFunc(func() { close(surveyed) })
	slow.Now = func() time.Time { signal(); return time.Now() } // first called to admit the member's cluster
	var late *object.Manifest
	go func() {
		defer signal()
		var err error
		late, err = Create(t.Context(), slow)
		done <- err
	}()
	<-surveyed
	etcd.Stop(0)
	etcd.Restart(t, 0)
	etcd.WaitHealthy(t)
	other := create(t, createOptions(t, st, etcd))
	close(released)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if late.Timeline != other.Timeline {
		t.Errorf("stored on timeline %s, want %s", late.Timeline, other.Timeline)
	}
}
