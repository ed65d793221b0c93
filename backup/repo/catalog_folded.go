package repo

import (
	"context"
	"errors"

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
