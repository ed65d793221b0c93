package repo

import (
	"os"
	"path/filepath"
	"testing"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

// TestJudgedCatalog checks that the verdicts on segments are the same during the listing and later.
func TestJudgedCatalog(t *testing.T) {
	st, dir := repotest.FileStore(t)
	m1 := repotest.NewHost(t, "m1")
	writer := openAs(t, st, "main", m1.Policy())
	directory := ""
	for i := range object.Revision(FoldBatchSize + 100) {
		s := object.Segment{
			Timeline: object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, First: i + 2, Last: i + 2,
			ID: object.NewSnapshotID(repotest.Day),
		}
		s.Key = object.SegmentKey(s.Timeline, s.First, s.Last, s.ID, false)
		signed, err := signSegment(writer.docs, s, [32]byte{1})
		if err != nil {
			t.Fatal(err)
		}
		switch i % 3 {
		case 1: // unsigned
			signed.Key = s.Key
		case 2: // the proof of another segment
			s.Last++
			signed.Key = object.WithProof(object.SegmentKey(s.Timeline, s.First, s.Last, s.ID, false),
				signed.Proof)
		}
		path := filepath.Join(dir, "main", signed.Key)
		if directory == "" {
			directory = filepath.Dir(path)
			if err := os.MkdirAll(directory, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	reader := openAs(t, st, "main", repotest.NewHost(t, "here").Policy(m1))
	c, err := reader.JudgedCatalog(t.Context())
	if err != nil || len(c.Segments) != FoldBatchSize+100 {
		t.Fatalf("%d segments, %v", len(c.Segments), err)
	}
	ahead := 0
	for i, s := range c.Segments {
		want := []trust.State{trust.Trusted, trust.Unsigned, trust.Forged}[i%3]
		if s.Judged != nil {
			ahead++
		}
		if got := reader.JudgeSegment(s); got.State != want {
			t.Fatalf("%s: %v, want %v", s.Key, got, want)
		}
	}
	if ahead != len(c.Segments) {
		t.Errorf("%d segments were checked during the listing, want %d", ahead, len(c.Segments))
	}
}
