package rebuild_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/changestest"
)

// TestMemory: the heap does not grow with a segment or a transaction. Here one transaction is one segment of
// 100 MB.
func TestMemory(t *testing.T) {
	const events, size, limit = 100_000, 1000, 100 << 20
	value := bytes.Repeat([]byte("v"), size)
	path := filepath.Join(t.TempDir(), "segment")
	out, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	w, err := changelog.NewSealWriter(out, nil)
	if err != nil {
		t.Fatal(err)
	}
	enc, err := changelog.NewEncoder(w, changelog.Header{
		ClusterID: timeline.Cluster, Timeline: timeline, First: 2, Last: 2, Events: events,
		EtcdVersion: "3.6.16", Host: "h", Steward: "s", Created: time.Unix(1, 0).UTC(),
	})
	for i := int64(0); i < events && err == nil; i++ {
		key := []byte{byte(i >> 16), byte(i >> 8), byte(i), 'k'}
		ev := revision.Record{Revision: 2, Sub: i, Value: changestest.Marshal(revision.KeyValue{
			Key: key, CreateRevision: 2, ModRevision: 2,
			Version: 1, Value: value,
		})}
		err = enc.Add(&changelog.Record{Kind: changelog.KindEvent, Event: ev})
	}
	if err == nil {
		err = enc.Close()
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	seg := object.Segment{Key: "large", Timeline: timeline, First: 2, Last: 2}
	open := func(context.Context) (*changelog.Segment, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		return changelog.NewSegment(f, seg, nil)
	}
	db := newHistory().file(t, 1, 0)
	high := heapPeak()
	res, err := rebuild.To(t.Context(), rebuild.Options{
		Path: db, Target: 2,
		Segments: []rebuild.Segment{{Segment: seg, Open: open}},
	})
	if got := high(); err != nil || res.Applied != events || got > limit {
		t.Fatalf("%+v, %v: %d MB of heap, want at most %d", res, err, got>>20, limit>>20)
	} else {
		t.Logf("%d MB of heap", got>>20)
	}
}

// heapPeak measures the heap until the returned function is called, which returns the peak.
func heapPeak() func() uint64 {
	percent := debug.SetGCPercent(100) // as users have it, unlike the tiers
	runtime.GC()
	var most uint64
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			most = max(most, m.HeapInuse)
			select {
			case <-stop:
				return
			case <-time.After(5 * time.Millisecond):
			}
		}
	})
	return func() uint64 { close(stop); wg.Wait(); debug.SetGCPercent(percent); return most }
}
