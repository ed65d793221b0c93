package repo

import (
	"context"
	"errors"

	"etcd-steward/backup/repo/fold"
	"etcd-steward/backup/repo/object"
)

// ErrFoldChanged means that a member of a fold was removed or replaced after the listing.
var ErrFoldChanged = errors.New("the store has changed since it was listed")

// FoldedCatalog is JudgedCatalog with folds (object.Fold) in place of most segments: about 7 kB for 1,000 of
// them instead of 1 MB. The segments of a fold are trusted, and nothing overlaps them. A fold cannot be read,
// copied or removed: see Unfold.
func (r *Repo) FoldedCatalog(ctx context.Context) (*Catalog, error) {
	c, err := r.catalog(ctx, func(segs []object.Segment) []object.Segment {
		return fold.Sequences(r.judgeBatch(segs), func(s object.Segment) bool {
			v := r.JudgeSegment(s)
			return r.Trust().Uses(v) && r.Trust().Decides(v) && plausibleAlone(s)
		})
	})
	if err == nil {
		c.Segments, err = Unfold(ctx, r, c.Segments, overlapped(c.Segments))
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
// signatures, so its folds count as unsigned, and others may overlap them.
func BackupCatalog(ctx context.Context, r *Repo) (*Catalog, error) {
	c, err := r.catalog(ctx, foldUnjudged)
	if err == nil && c.foldsInDoubt {
		return r.Catalog(ctx)
	}
	return c, err
}

func foldUnjudged(segs []object.Segment) []object.Segment {
	return fold.Sequences(segs, plausibleAlone)
}

func plausibleAlone(s object.Segment) bool { return segmentClaim(s).sizeProblem() == "" }

// overlapped returns whether a fold among sorted segments shares a revision with another of them.
func overlapped(sorted []object.Segment) func(object.Segment) bool {
	found := map[*object.Fold]bool{}
	var furthest object.Segment
	for _, s := range sorted {
		same := s.Timeline == furthest.Timeline
		if same && s.First <= furthest.Last {
			found[s.Fold], found[furthest.Fold] = true, true
		}
		if !same || s.Last > furthest.Last {
			furthest = s
		}
	}
	return func(s object.Segment) bool { return found[s.Fold] }
}
