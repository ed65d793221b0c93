package repo

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

// ErrFoldChanged means that a member of a fold was removed or replaced after the listing.
var ErrFoldChanged = errors.New("the store has changed since it was listed")

// FoldedCatalog is JudgedCatalog with folds (object.Fold) in place of most segments: about 3 kB for 1,000 of
// them instead of 1 MB. The segments of a fold are trusted, and nothing overlaps them. A fold cannot be read,
// copied or removed: see Unfold.
func (r *Repo) FoldedCatalog(ctx context.Context) (*Catalog, error) {
	c, err := r.catalog(ctx, func(segs []object.Segment) []object.Segment {
		return object.Folded(r.judgeBatch(segs), func(s object.Segment) bool {
			return r.Trust().Uses(*s.Judged) && r.Trust().Decides(*s.Judged) &&
				segmentClaim(s).sizeProblem() == ""
		})
	})
	if err == nil {
		c.Segments, err = Unfold(ctx, r, c.Segments, overlapped(c.Segments))
	}
	if errors.Is(err, ErrFoldChanged) || err == nil && c.implausibleFold {
		return r.JudgedCatalog(ctx)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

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

// Unfold returns sorted segments with the members of the wanted folds in their places, at the cost of one
// listing for each. It does not change segs, and returns them if no fold is wanted.
func Unfold(ctx context.Context, r *Repo, segs []object.Segment,
	wanted func(object.Segment) bool,
) ([]object.Segment, error) {
	isWanted := func(s object.Segment) bool { return s.Fold != nil && wanted(s) }
	if !slices.ContainsFunc(segs, isWanted) {
		return segs, nil
	}
	out := make([]object.Segment, 0, len(segs)+batchSize)
	for _, s := range segs {
		if !isWanted(s) {
			out = append(out, s)
			continue
		}
		members, err := ListMembers(ctx, r, s)
		if err != nil {
			return nil, err
		}
		out = append(out, members...)
	}
	object.SortSegments(out)
	return out, nil
}

// ListMembers lists the segments that a fold stands for. They are those of the first listing, or the error is
// ErrFoldChanged.
func ListMembers(ctx context.Context, r *Repo, fold object.Segment) ([]object.Segment, error) {
	after, before, common := fold.Fold.After, fold.Fold.Before, 0
	for after[common] == before[common] { // they differ in their first revisions
		common++
	}
	listed := make([]object.Segment, 0, fold.Fold.Count)
	for info, err := range r.docs.Store.List(ctx, after[:common], after) {
		if err != nil {
			return nil, fmt.Errorf("list the segments of revisions %d to %d: %w", fold.First, fold.Last, err)
		}
		if info.Key >= before {
			break
		}
		if s, err := parseSegment(info); err == nil {
			listed = append(listed, s)
		}
	}
	members, same := fold.Members(listed)
	if !same {
		return nil, fail.New(fail.Wanting,
			fmt.Errorf("segments of revisions %d to %d: %w", fold.First, fold.Last, ErrFoldChanged),
			"repeat the command; `steward backup list` shows what can be restored now")
	}
	return members, nil
}
