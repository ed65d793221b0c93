package point

import (
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
)

// A search in a folded catalog unfolds wherever single segments matter, so that it finds the same point as in
// a plain one. The remaining folds lie wholly inside or outside the point's chain, and rebuild lists their
// members when it reaches them.

// This compiles only if one fold has all segments that are first opened on either side of a revision.
const _ = uint(repo.MinFoldMembers-tailTried) + uint(repo.MinFoldMembers-behindTried)

// searchCatalog searches c, or a folded listing if c is nil. If a fold has changed since, it repeats the
// search in a plain listing, which no writer can invalidate.
func searchCatalog[T any](ctx context.Context, r *repo.Repo, c *repo.Catalog,
	search func(*repo.Catalog) (*T, error),
) (found *T, err error) {
	if c == nil {
		if c, err = timeline.ListedCatalog(ctx, r, 0); err != nil {
			return nil, err
		}
	}
	if found, err = search(c); !errors.Is(err, repo.ErrFoldChanged) {
		return found, err
	}
	if c, err = r.JudgedCatalog(ctx); err != nil {
		return nil, err
	}
	return search(c)
}

// unfold replaces folds of the catalog with their members. The windows remain the same.
func (l *locator) unfold(ctx context.Context, wanted func(object.Segment) bool) (err error) {
	c := *l.catalog
	if c.Segments, err = repo.Unfold(ctx, l.repo, c.Segments, wanted); err == nil {
		l.catalog = &c
	}
	return err
}

// namedFolds returns whether a fold may have segments on both sides of p.Through, or one of p.Without.
func namedFolds(p Point) func(object.Segment) bool {
	return func(s object.Segment) bool {
		return p.Without != "" || s.Fold.FirstID <= p.Through && p.Through < s.ID
	}
}

// endFolds returns whether a fold is at an end of a plan: where its chain begins, at its revision, or the
// nearest on either side of that. segs are those of the plan's timeline.
func endFolds(p changelog.CoverPlan, segs []object.Segment) func(object.Segment) bool {
	var before, after *object.Fold
	for _, s := range segs {
		switch {
		case s.Fold == nil:
		case s.Last < p.Revision:
			before = s.Fold
		case s.First > p.Revision && after == nil:
			after = s.Fold
		}
	}
	return func(s object.Segment) bool {
		return s.Fold == before || s.Fold == after ||
			s.Timeline == p.Timeline && (s.Holds(p.Revision) || s.Holds(p.Snapshot.Revision+1))
	}
}

// unfoldNear unfolds the segments that resolve a time: those near it, and those at which windows begin.
func (l *locator) unfoldNear(ctx context.Context, at time.Time) error {
	for {
		near := map[*object.Fold]bool{}
		segs := l.wellDated()
		for _, s := range segs { // either end of a fold can be near
			if s.Fold != nil {
				s.ID = s.Fold.FirstID
				segs = append(segs, s)
			}
		}
		for _, s := range changelog.SegmentsNear(segs, at, changelog.NearDefault) {
			near[s.Fold] = true
		}
		had := len(l.catalog.Segments)
		err := l.unfold(ctx, func(s object.Segment) bool {
			return near[s.Fold] || changelog.BeginsWindow(l.windows, s) ||
				!at.Before(s.Fold.FirstID.Time()) && !at.After(s.ID.Time())
		})
		if err != nil || len(l.catalog.Segments) == had {
			return err
		}
	}
}

// unfoldSpanEdges unfolds where a span ends, and wherever it can begin. Afterwards end and the catalog
// have the same folds in its timeline, or a fold of one would overlap its members in the other.
func (l *locator) unfoldSpanEdges(ctx context.Context, end *Located, first object.Revision) (err error) {
	segs, _ := changelog.PreferOldest(l.catalog.SegmentsOf(end.Timeline))
	snaps, _ := l.spanSnapshots(segs, end, first)
	edges := []object.Revision{first, end.Revision}
	for _, s := range snaps {
		edges = append(edges, s.Revision+1)
	}
	end.segments, err = repo.Unfold(ctx, l.repo, end.segments,
		func(s object.Segment) bool { return slices.ContainsFunc(edges, s.Holds) })
	if err != nil {
		return err
	}
	kept := map[*object.Fold]bool{}
	for _, s := range end.segments {
		kept[s.Fold] = true
	}
	return l.unfold(ctx, func(s object.Segment) bool { return s.Timeline == end.Timeline && !kept[s.Fold] })
}

func splitFolds(segs []object.Segment) (single, folds []object.Segment) {
	for _, s := range segs {
		if s.Fold == nil {
			single = append(single, s)
		} else {
			folds = append(folds, s)
		}
	}
	return single, folds
}

// openFolds opens the members of folds. An unreadable one is an error, as nothing overlaps it.
func (r reader) openFolds(ctx context.Context, folds []object.Segment) error {
	for members, err := range repo.InBatches(ctx, r.repo, folds) {
		var bad map[string]error
		if err == nil {
			bad, err = r.unreadable(ctx, members)
		}
		if err != nil {
			return err
		}
		for _, s := range members {
			if why := bad[s.Key]; why != nil {
				return WantingSegment(ctx, &rebuild.SegmentError{Segment: s.Key, Revision: s.First, Err: why})
			}
		}
	}
	return nil
}

// unfoldChain unfolds all segments that the point may need, for callers that count or name them.
func (l *Located) unfoldChain(ctx context.Context) error {
	all, err := repo.Unfold(ctx, l.repo, l.segments, l.between)
	if err != nil {
		return err
	}
	if len(all) > len(l.segments) && l.Rebuilt() {
		l.Segments, _ = l.coverFrom(all) // nothing overlaps a fold, so only they are replaced
	}
	l.segments = all
	return nil
}
