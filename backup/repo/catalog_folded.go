package repo

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"

	"etcd-steward/backup/repo/fold"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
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
	c, err := r.catalog(ctx, func(segs []object.Segment) []object.Segment {
		return fold.Sequences(segs, plausibleAlone)
	})
	if err == nil && c.foldsInDoubt {
		return r.Catalog(ctx)
	}
	return c, err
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

// Unfold returns sorted segments with the members of the wanted folds in their places, at the cost of one
// listing for each directory with such folds. The members are those of the first listing, whatever was added
// since; if one is missing, the error is ErrFoldChanged. It does not change segs, and returns them if no fold
// is wanted.
func Unfold(ctx context.Context, r *Repo, segs []object.Segment,
	wanted func(object.Segment) bool,
) ([]object.Segment, error) {
	isWanted := func(s object.Segment) bool { return s.Fold != nil && wanted(s) }
	if !slices.ContainsFunc(segs, isWanted) {
		return segs, nil
	}
	byDirectory := map[string][]object.Segment{}
	var out []object.Segment
	for _, s := range segs {
		if dir := path.Dir(s.Key); isWanted(s) {
			byDirectory[dir] = append(byDirectory[dir], s)
		} else {
			out = append(out, s)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(byDirectory)) { // a simulation must repeat its requests
		members, err := listMembers(ctx, r, byDirectory[dir])
		if err != nil {
			return nil, err
		}
		out = append(out, members...)
	}
	object.SortSegments(out)
	return out, nil
}

// InBatches yields sorted segments without folds, about 1,000 at a time. It ends after an error.
func InBatches(ctx context.Context, r *Repo, segs []object.Segment) iter.Seq2[[]object.Segment, error] {
	return func(yield func([]object.Segment, error) bool) {
		for from, to := 0, 0; from < len(segs); from = to {
			for n := 0; to < len(segs) && n < batchSize; to++ {
				n += fold.Count(segs[to])
			}
			batch, err := Unfold(ctx, r, segs[from:to], func(object.Segment) bool { return true })
			if !yield(batch, err) || err != nil {
				return
			}
		}
	}
}

// listMembers lists the members of sorted folds that are in one directory.
func listMembers(ctx context.Context, r *Repo, folds []object.Segment) ([]object.Segment, error) {
	after, before, common := folds[0].Fold.After, folds[len(folds)-1].Fold.Before, 0
	for after[common] == before[common] { // they differ in their first revisions
		common++
	}
	members, i := make([][]object.Segment, len(folds)), 0
	for info, err := range r.docs.Store.List(ctx, after[:common], after) {
		if err != nil {
			return nil, fmt.Errorf("list the segments in %s: %w", path.Dir(after), err)
		}
		if info.Key >= before {
			break
		}
		for info.Key >= folds[i].Fold.Before {
			i++
		}
		if s, err := parseSegment(info); err == nil {
			members[i] = fold.AppendMember(folds[i], members[i], s)
		}
	}
	for i, f := range folds {
		if !fold.Complete(f, members[i]) {
			return nil, fail.New(fail.Wanting,
				fmt.Errorf("segments of revisions %d to %d: %w", f.First, f.Last, ErrFoldChanged),
				"repeat the command; `steward backup list` shows what can be restored now")
		}
	}
	return slices.Concat(members...), nil
}
