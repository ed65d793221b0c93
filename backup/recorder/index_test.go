package recorder

import (
	"context"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
)

// TestIndexes: while the store hangs on an index, segments go on. A recorder that ends indexes the rest.
func TestIndexes(t *testing.T) {
	r, released := newRig(t, lab.EtcdOptions{}), make(chan struct{})
	files := forge.Must(store.Open(t.Context(), store.Config{URL: "file://" + r.dir}))
	st := storetest.WithHooks(files, storetest.Hooks{
		Before: func(_ context.Context, op, key string) error {
			if op == "put" && strings.Contains(key, ".idx.") {
				<-released
			}
			return nil
		},
	})
	r.repo = forge.Must(repo.Open(t.Context(), st, "test")).Trusting(repotest.NewHost(t, "m1").Policy())
	o := r.options()
	o.SegmentSize, o.Flush = 1, 10*time.Millisecond
	run := r.start(o)
	run.waitState(Recording)
	for run.Status().Segments < 380 {
		run.waitStored(r.put(20))
	}
	close(released)
	_ = run.stop() // it returns why it has ended

	indexes := forge.Must(changelog.ListIndexes(t.Context(), r.repo, run.timeline()))
	segs := forge.Must(r.repo.Catalog(t.Context())).Segments
	if len(indexes) != 2 || indexes[0].First != segs[0].First || indexes[1].Last != segs[len(segs)-1].Last {
		t.Fatalf("%d segments have the indexes %+v", len(segs), indexes)
	}
	digests := map[string]uint64{}
	for _, s := range segs {
		var d changelog.OutlineDigest
		seg := forge.Must(changelog.OpenSegment(t.Context(), r.repo, s, r.ids))
		for rec, err := seg.Next(); err == nil; rec, err = seg.Next() {
			_ = d.Add(rec) // a wrong digest shows below
		}
		_ = seg.Close() // only read
		digests[s.Key] = d.Sum()
	}
	problems := changelog.CheckIndexes(t.Context(), r.repo, indexes, segs, r.ids, digests)
	if problems != nil {
		t.Errorf("%+v", problems)
	}
	ctx := changelog.AllowIndexes(t.Context())
	other := changelog.IndexQuestion{Wants: func([]byte) bool { return false }}
	for i, outline := range other.Search(ctx, r.repo, r.ids, segs).Outlines(ctx, segs) {
		if outline == nil {
			t.Fatalf("no index covers %s", segs[i].Key)
		}
	}
}
