package repo

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Unfold returns sorted segments with the members of the wanted folds in their places, at the cost of one
// listing for each directory with such folds. The members are those of the first listing, whatever was added
// since; if one is missing, the error is ErrFoldChanged. It does not change segs, and returns them if no fold
// is wanted.
func Unfold(ctx context.Context, r *Repo, segs []object.Segment,
	wanted func(object.Segment) bool,
) ([]object.Segment, error) {
	return unfoldBy(ctx, r, segs, wanted, listMembers)
}

// TryUnfold is Unfold for callers that are only less precise with folds. If one has changed, it returns segs.
func TryUnfold(ctx context.Context, r *Repo, segs []object.Segment,
	wanted func(object.Segment) bool,
) ([]object.Segment, error) {
	out, err := Unfold(ctx, r, segs, wanted)
	if errors.Is(err, ErrFoldChanged) {
		return segs, nil
	}
	return out, err
}

// UnfoldRemaining is Unfold for callers that can run beside a prune. It leaves out the members that were
// removed, and returns the others as a plain catalog would have them now.
func UnfoldRemaining(ctx context.Context, r *Repo, segs []object.Segment,
	wanted func(object.Segment) bool,
) ([]object.Segment, error) {
	return unfoldBy(ctx, r, segs, wanted, listRemaining)
}

// A memberLister lists the members of sorted folds that are in one directory.
type memberLister func(context.Context, *Repo, []object.Segment) ([]object.Segment, error)

func unfoldBy(ctx context.Context, r *Repo, segs []object.Segment, wanted func(object.Segment) bool,
	list memberLister,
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
		members, err := list(ctx, r, byDirectory[dir])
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
	return batchesBy(ctx, r, segs, listMembers)
}

// RemainingInBatches is InBatches with the members of UnfoldRemaining.
func RemainingInBatches(ctx context.Context, r *Repo,
	segs []object.Segment,
) iter.Seq2[[]object.Segment, error] {
	return batchesBy(ctx, r, segs, listRemaining)
}

func batchesBy(ctx context.Context, r *Repo, segs []object.Segment,
	list memberLister,
) iter.Seq2[[]object.Segment, error] {
	return func(yield func([]object.Segment, error) bool) {
		for group := range GroupSegments(segs, FoldBatchSize) {
			batch, err := unfoldBy(ctx, r, group, EveryFold, list)
			if !yield(batch, err) || err != nil {
				return
			}
		}
	}
}

func listMembers(ctx context.Context, r *Repo, folds []object.Segment) ([]object.Segment, error) {
	if kept := r.keptMembers(ctx, folds); kept != nil {
		return kept, nil
	}
	members, err := listByFold(ctx, r, folds, AppendFoldMember)
	if err != nil {
		return nil, err
	}
	for i, f := range folds {
		if !IsFoldComplete(f, members[i]) {
			return nil, fail.New(fail.Wanting,
				fmt.Errorf("segments of revisions %d to %d: %w", f.First, f.Last, ErrFoldChanged),
				hint.F("repeat the command; `{steward backup list}` shows what can be restored now"))
		}
		r.keepMembers(ctx, folds[i:i+1], members[i])
	}
	return slices.Concat(members...), nil
}

func listRemaining(ctx context.Context, r *Repo, folds []object.Segment) ([]object.Segment, error) {
	members, err := listByFold(ctx, r, folds, AppendRemainingMember)
	return slices.Concat(members...), err
}

// listByFold returns, for each fold, the segments of its range of keys that appendTo accepts.
func listByFold(ctx context.Context, r *Repo, folds []object.Segment,
	appendTo func(object.Segment, []object.Segment, object.Segment) []object.Segment,
) ([][]object.Segment, error) {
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
			extendTimeout(ctx)
			i++
		}
		if s, err := parseSegment(info); err == nil {
			members[i] = appendTo(folds[i], members[i], s)
		}
	}
	extendTimeout(ctx)
	return members, nil
}

// A command with a [SegmentCache] can keep the members of folds on disk, and so lists each of them once.

// listingName stands for the members of a fold. A copy has the same ones, but with other dates.
func (r *Repo) listingName(f object.Segment) string {
	return r.docs.Store.String() + string(f.Fold.Sum[:])
}

// keepMembers keeps the members of the folds among segs. listed has them, in the order of their keys.
func (r *Repo) keepMembers(ctx context.Context, segs, listed []object.Segment) {
	for _, f := range segs {
		if f.Fold == nil {
			continue
		}
		CacheListing(ctx, r.listingName(f), func() []byte {
			end, _ := slices.BinarySearchFunc(listed, f.Fold.Before,
				func(s object.Segment, key string) int { return strings.Compare(s.Key, key) })
			members := slices.Clone(listed[max(0, end-CountSegments(f)):end])
			for i := range members {
				members[i].Judged = nil // the fold has the verdict
			}
			var data bytes.Buffer
			_ = gob.NewEncoder(&data).Encode(members) // keptMembers checks the result
			return data.Bytes()
		})
	}
}

// keptMembers returns nil unless the members of all folds were kept.
func (r *Repo) keptMembers(ctx context.Context, folds []object.Segment) (all []object.Segment) {
	for _, f := range folds {
		var listed []object.Segment
		data := CachedListing(ctx, r.listingName(f))
		if data == nil || gob.NewDecoder(bytes.NewReader(data)).Decode(&listed) != nil {
			return nil
		}
		var members []object.Segment
		for _, s := range listed {
			members = AppendFoldMember(f, members, s)
		}
		if !IsFoldComplete(f, members) {
			return nil
		}
		all = append(all, members...)
	}
	return all
}
