package recorder

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/lab"
)

// feed passes crafted messages to a StaggeredRange. The watch of part i has the ID firstID+i.
type feed struct {
	t *testing.T
	*StaggeredRange
}

const firstID = 40

func newFeed(t *testing.T, from, to object.Revision, room int64) feed {
	t.Helper()
	spool, err := os.Create(filepath.Join(t.TempDir(), "spool"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { spool.Close() })
	f := feed{t, newStaggeredRange(StaggerOptions{
		WatchOptions: WatchOptions{From: from}, To: to, Spool: spool, SpoolMax: room,
	})}
	for i := range f.parts {
		f.send(&etcdserverpb.WatchResponse{WatchId: firstID + int64(i), Created: true})
	}
	return f
}

// send reports whether the message completes its part. As in fetchParts, an error is final.
func (f feed) send(m *etcdserverpb.WatchResponse) (complete bool) {
	f.t.Helper()
	if f.err != nil {
		f.t.Fatalf("the fetch has ended: %v", f.err)
	}
	m.Header = &etcdserverpb.ResponseHeader{ClusterId: 1, Revision: 1 << 30}
	data, err := proto.Marshal(m)
	var r WatchResponse
	if err = errors.Join(err, r.Parse(data)); err != nil {
		f.t.Fatal(err)
	}
	complete, f.err = f.accept(&r)
	return complete
}

func eventsOf(part, from, to int64, fragment bool) *etcdserverpb.WatchResponse {
	m := &etcdserverpb.WatchResponse{WatchId: firstID + part, Fragment: fragment}
	for rev := from; rev <= to; rev++ {
		m.Events = append(m.Events, &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte("k"), ModRevision: rev}})
	}
	return m
}

func compactedAt(part, rev int64) *etcdserverpb.WatchResponse {
	return &etcdserverpb.WatchResponse{WatchId: firstID + part, Canceled: true, CompactRevision: rev}
}

// mustYield checks that the StaggeredRange has each revision of a range once, in order. It returns the final
// error.
func (f feed) mustYield(from, to object.Revision) error {
	f.t.Helper()
	for next := from; ; {
		r, err := f.Next()
		if r == nil {
			if next != to+1 {
				f.t.Fatalf("the backlog ends before revision %d, want up to %d: %v", next, to, err)
			}
			return err
		}
		err = r.Each(func(ev revision.Record, _ int64) error {
			if ev.Revision != next {
				f.t.Fatalf("got revision %d, want %d", ev.Revision, next)
			}
			next++
			return nil
		})
		if err != nil {
			f.t.Fatal(err)
		}
	}
}

// TestPartsInAnyOrder: watches deliver in any order, in batches and fragments of any length, and continue
// into later parts. Each revision comes out once.
func TestPartsInAnyOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 1))
	for range 20 {
		from := 1 + rng.Int64N(5000)
		to := from + rng.Int64N(6000)
		f := newFeed(t, object.Revision(from), object.Revision(to), 1<<30)
		var next []int64
		for _, p := range f.parts {
			next = append(next, int64(p.first))
		}
		completed := 0
		for f.whole < len(f.parts) {
			i := rng.IntN(len(next))
			last := next[i] + rng.Int64N(1200)
			if f.send(eventsOf(int64(i), next[i], last, rng.IntN(3) == 0)) {
				completed++
			}
			next[i] = last + 1
		}
		if err := f.mustYield(object.Revision(from), object.Revision(to)); err != nil {
			t.Fatal(err)
		}
		if completed != len(f.parts) {
			t.Fatalf("%d watches to cancel, want %d", completed, len(f.parts))
		}
	}
}

// TestPartCompacted: a compaction keeps the parts before the first one that it hits, also those that arrive
// later. It does not matter to a part that is complete.
func TestPartCompacted(t *testing.T) {
	f := newFeed(t, 1, 4000, 1<<30)
	f.send(eventsOf(0, 1, 1000, false))
	f.send(compactedAt(0, 2500))
	f.send(eventsOf(3, 3001, 4000, false))
	f.send(eventsOf(2, 2001, 2100, true))
	f.send(compactedAt(2, 2500))
	f.send(eventsOf(1, 1001, 2000, false))
	e, ok := errors.AsType[*CompactedError](f.mustYield(1, 2000))
	if !ok || *e != (CompactedError{From: 2001, Compacted: 2500}) {
		t.Fatalf("got %v", f.err)
	}
}

// TestPartsBounded: the spool does not grow beyond its limit, and duplicates do not count.
func TestPartsBounded(t *testing.T) {
	f := newFeed(t, 1, 3000, 15000)
	f.send(eventsOf(0, 1, 1000, false))
	f.send(eventsOf(0, 1001, 2000, false))
	f.send(eventsOf(1, 1001, 2000, false))
	if err := f.mustYield(1, 1000); !errors.Is(err, ErrStaggerSpool) {
		t.Fatalf("got %v", err)
	}
}

// TestPartsRefused: a refused watch, a watch that was not requested, and an impossible range are errors.
func TestPartsRefused(t *testing.T) {
	f := newFeed(t, 1, 3000, 1<<20)
	f.send(&etcdserverpb.WatchResponse{WatchId: -1, Created: true, Canceled: true, CancelReason: "denied"})
	if err := f.mustYield(1, 0); err == nil || errors.Is(err, revision.ErrMalformedMessage) {
		t.Errorf("refused watch: %v", err)
	}
	f = newFeed(t, 1, 3000, 1<<20)
	f.send(eventsOf(4, 1, 1000, false))
	if err := f.mustYield(1, 0); !errors.Is(err, revision.ErrMalformedMessage) {
		t.Errorf("unknown watch: %v", err)
	}
	for _, to := range []object.Revision{4, 5 + MaxStaggerParts*StaggerPartSize} {
		if err := newFeed(t, 5, to, 1<<20).mustYield(5, 4); err == nil {
			t.Errorf("revisions 5 to %d are accepted", to)
		}
	}
}
