package repo_test

import (
	"bytes"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/repotest"
)

// segmentRepo returns a repository in a directory.
func segmentRepo(t *testing.T) (*repo.Repo, store.Store) {
	t.Helper()
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	r, err := repotest.TrustingAnybody(repo.Open(t.Context(), st, "main"))
	if err != nil {
		t.Fatal(err)
	}
	return r, st
}

// TestSegmentsInCatalog checks the order of segments in a listing, and that similar names are strange.
func TestSegmentsInCatalog(t *testing.T) {
	r, st := segmentRepo(t)
	ctx := t.Context()
	one, two := object.Timeline{Cluster: 7, Cut: 1}, object.Timeline{Cluster: 7, Cut: 2}
	var want []object.Segment
	for _, s := range []object.Segment{
		{Timeline: one, First: 5, Last: 9},
		{Timeline: one, First: 5, Last: 7},
		{Timeline: one, First: 10, Last: 10},
		{Timeline: two, First: 1, Last: 4},
	} {
		s.ID = object.NewSnapshotID(time.Now())
		s.Key = object.SegmentKey(s.Timeline, s.First, s.Last, s.ID, s.Encrypted)
		if err := r.PutSegment(ctx, s, store.Source{
			Reader: strings.NewReader("bytes"),
			Size:   5,
		}); err != nil {
			t.Fatal(err)
		}
		s.Size = 5
		want = append(want, s)
	}
	for _, key := range []string{
		"main/" + one.String() + "/changes/readme",
		"main/coordination/recorded/x.json",
	} {
		if _, err := st.Put(ctx, key, store.Source{Reader: strings.NewReader("?"), Size: 1},
			store.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	c, err := r.Catalog(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for i := range c.Segments {
		c.Segments[i].Modified = time.Time{}
	}
	if d := cmp.Diff(want, c.Segments); d != "" || c.StrangeCount != 2 {
		t.Errorf("%d strange\n%s", c.StrangeCount, d)
	}
	if got := c.SegmentsOf(object.Timeline{Cluster: 7, Cut: math.MaxUint32}); len(got) > 0 {
		t.Errorf("got %v", got)
	}
	if got := c.SegmentsOf(two); len(got) != 1 || got[0] != c.Segments[3] {
		t.Errorf("timeline 2 has %+v", got)
	}
	// A recorder has begun cut 2, so the next snapshot belongs there.
	if got := repo.NextTimeline(c, nil, 7, 100, 1, true); got != two {
		t.Errorf("the next snapshot is on %s, want %s", got, two)
	}
	if got := repo.NextTimeline(c, nil, 8, 100, 1, true); got != (object.Timeline{Cluster: 8, Cut: 1}) {
		t.Errorf("another cluster's is on %s", got)
	}
	body, err := r.SegmentData(ctx, c.Segments[0])
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = body.Close() }()
	var b bytes.Buffer
	if _, err := b.ReadFrom(body); err != nil || b.String() != "bytes" {
		t.Errorf("got %q, %v", b.String(), err)
	}
}
