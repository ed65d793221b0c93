package repo

import (
	"context"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
)

// JudgedCatalog is Catalog for commands that read the change log. It checks the signatures of segments during
// the listing, as an attacker can forge very many of them.
func (r *Repo) JudgedCatalog(ctx context.Context) (*Catalog, error) {
	return r.catalog(ctx, r.judgeBatch)
}

// judgeBatch sets Judged in the segments, and returns them.
func (r *Repo) judgeBatch(segs []object.Segment) []object.Segment {
	if r.docs.Trust == nil {
		return segs
	}
	for i := range segs {
		if v := r.JudgeSegment(segs[i]); i > 0 && v == *segs[i-1].Judged {
			segs[i].Judged = segs[i-1].Judged
		} else {
			segs[i].Judged = new(v)
		}
	}
	return segs
}

// batches passes segments through a function on every processor while the listing continues.
type batches struct {
	process func([]object.Segment) []object.Segment
	// first, if set, replaces process for the first singleBatches.
	first   func([]object.Segment) []object.Segment
	group   errgroup.Group
	results []*[]object.Segment
}

func newBatches(process func([]object.Segment) []object.Segment) *batches {
	b := &batches{process: process}
	b.group.SetLimit(runtime.GOMAXPROCS(0))
	return b
}

// add takes over a batch. It waits while all processors are busy.
func (b *batches) add(segs []object.Segment) {
	result, process := new([]object.Segment), b.process
	if b.first != nil && len(b.results) < singleBatches {
		process = b.first
	}
	b.results = append(b.results, result)
	b.group.Go(func() error {
		*result = process(segs)
		return nil
	})
}

// wait returns the results in the order of the batches.
func (b *batches) wait() []object.Segment {
	_ = b.group.Wait() // nothing fails
	all := make([][]object.Segment, len(b.results))
	for i, result := range b.results {
		all[i] = *result
	}
	return slices.Concat(all...)
}
