package main

import (
	"os"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/synthetic"
)

// TestRestoreAfterLongLog restores a cluster whose log since the snapshot is larger than its database. The
// result must lack that history, and the log must be downloaded once.
func TestRestoreAfterLongLog(t *testing.T) {
	const (
		// These are listings, and the repository's documents.
		otherRequests, otherBytes = 100, 256 << 10
	)
	lab.SkipShort(t)
	t.Parallel()
	r := forge.Must(synthetic.Generate(t.Context(), t.TempDir(), synthetic.Options{
		Nodes: 5, History: time.Hour, SnapshotAge: 50 * time.Minute, Seed: lab.Seed(t),
	}))
	s := r.Serve(t, 0)
	cmd, db := s.Restore("steward", t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	want := forge.Must(synthetic.ReadContent(t.Context(), r.Database()))
	if diff := cmp.Diff(want, forge.Must(synthetic.ReadContent(t.Context(), db))); diff != "" {
		t.Errorf("the keys or leases differ from the source's:\n%s", diff)
	}
	if size := forge.Must(os.Stat(db)).Size(); size > r.DatabaseSize*11/10 {
		t.Errorf("a database of %d bytes was restored as %d", r.DatabaseSize, size)
	}
	got, needed := s.TakeTraffic(), r.Needed.Segments
	t.Logf("%d requests and %d bytes, for %+v", got.Requests, got.Bytes, r.Needed)
	if int64(len(got.Segments)) < needed || got.Downloads != int64(len(got.Segments)) ||
		got.Downloads > needed+1 {
		t.Errorf("%d downloads of %d segments, of which %d are needed", got.Downloads, len(got.Segments), needed)
	}
	if other := got.Requests - got.Downloads; other > otherRequests {
		t.Errorf("%d requests beside those for segments, want at most %d", other, otherRequests)
	}
	if most := r.Newest().Object.Size + r.Needed.StoredBytes + otherBytes; got.Bytes > most {
		t.Errorf("%d bytes were downloaded, want at most %d", got.Bytes, most)
	}
}
