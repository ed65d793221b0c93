package repo

import (
	"context"
	"errors"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
)

// ErrFoldChanged means that a member of a fold was removed or replaced after the listing.
var ErrFoldChanged = errors.New("the store has changed since it was listed")

// FoldedCatalog is JudgedCatalog with folds (object.Fold) in place of most segments: about 7 kB for 1,000 of
// them instead of 1 MB. The segments of a fold are trusted, and nothing overlaps them. A fold cannot be read,
// copied or removed: see Unfold.
func (r *Repo) FoldedCatalog(ctx context.Context) (*Catalog, error) {
	c, err := r.catalog(ctx, r.foldJudged)
	return settleFolds(ctx, r, c, err)
}

func (r *Repo) foldJudged(segs []object.Segment) []object.Segment {
	return FoldSequences(r.judgeBatch(segs), func(s object.Segment) bool {
		v := r.JudgeSegment(s)
		return r.Trust().Uses(v) && r.Trust().Decides(v) && plausibleAlone(s)
	})
}

// settleFolds takes the result of a listing, and replaces the folds that would change a decision.
func settleFolds(ctx context.Context, r *Repo, c *Catalog, err error) (*Catalog, error) {
	if err == nil {
		c.Segments, err = Unfold(ctx, r, c.Segments, OverlappedAmong(c.Segments))
	}
	if errors.Is(err, ErrFoldChanged) || err == nil && c.foldsInDoubt {
		return r.JudgedCatalog(ctx)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// BackupCatalog is Catalog for callers that need backups and timelines, but no single segments. It checks no
// signatures, so its folds count as unsigned, and others may overlap them. It uses the summary as
// RecentCatalog does.
func BackupCatalog(ctx context.Context, r *Repo) (*Catalog, error) {
	c, err := recentCatalog(ctx, r, object.RevisionMax, foldUnjudged, nil)
	if err == nil && c.foldsInDoubt {
		return r.Catalog(ctx)
	}
	return c, err
}

func foldUnjudged(segs []object.Segment) []object.Segment {
	return FoldSequences(segs, plausibleAlone)
}

func plausibleAlone(s object.Segment) bool { return segmentClaim(s).sizeProblem() == "" }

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
