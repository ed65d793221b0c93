package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"

	"github.com/rogpeppe/go-internal/testscript"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
)

// fork [-complete]: stores the segments of a directory store's only timeline again, as a fork. -complete then
// gives that fork its snapshot.
func cmdFork(ts *testscript.TestScript, _ bool, args []string) {
	ctx := context.Background()
	policy, err := ownPolicy(ts.Getenv("STATE_DIRECTORY"))
	ts.Check(err)
	st, err := store.Open(ctx, store.Config{URL: ts.Getenv("STEWARD_STORE")})
	ts.Check(err)
	r, err := repo.Open(ctx, st, "main")
	ts.Check(err)
	r = r.Trusting(policy)
	c, err := r.Catalog(ctx)
	ts.Check(err)
	own := c.SegmentsOf(c.Entries[0].Timeline)
	fork := object.ForkTimeline(own[0])
	if len(args) > 0 {
		ts.Check(timeline.CompleteFork(ctx, r, fork, "m2"))
		return
	}
	for _, s := range own {
		body, err := r.SegmentData(ctx, s)
		ts.Check(err)
		data, err := io.ReadAll(body)
		ts.Check(err)
		ts.Check(body.Close())
		key := object.SegmentKey(fork, s.First, s.Last, s.ID, s.Encrypted)
		ts.Check(r.PutSegment(ctx, object.Segment{Key: key},
			store.Source{Reader: bytes.NewReader(data), Size: s.Size, SHA256: sha256.Sum256(data)}))
	}
}
