package verify

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// A segmentSet has the segments of a timeline as they were listed, and knows which of them cannot be used.
type segmentSet struct {
	all []object.Segment
	bad map[string]bool // segments with a finding, and snapshots that cannot be used as a base
	// split has the remaining members of the folds in which one is bad or was removed.
	split map[*object.Fold][]object.Segment
}

// usable returns the segments without findings, including those that were not read.
func (set *segmentSet) usable() []object.Segment { return set.withoutBad(set.all) }

func (set *segmentSet) withoutBad(segs []object.Segment) (out []object.Segment) {
	for _, s := range segs {
		if members, ok := set.split[s.Fold]; ok {
			out = append(out, members...)
		} else {
			out = append(out, s)
		}
	}
	return slices.DeleteFunc(out, set.isBad)
}

func (set *segmentSet) isBad(s object.Segment) bool { return set.bad[s.Key] }

// splitFolds keeps the members of a group's folds if some are bad or missing. singles is the unfolded group.
func (set *segmentSet) splitFolds(group, singles []object.Segment) {
	for _, f := range group {
		if f.Fold == nil {
			continue
		}
		members := repo.FoldMembersIn(f, singles)
		if !repo.IsFoldComplete(f, members) || slices.ContainsFunc(members, set.isBad) {
			set.split[f.Fold] = members
		}
	}
}

// listAgain splits the wanted folds among segs into their remaining members.
func (set *segmentSet) listAgain(ctx context.Context, r *repo.Repo, segs []object.Segment,
	wanted func(object.Segment) bool,
) (err error) {
	for i, f := range segs {
		if err == nil && f.Fold != nil && wanted(f) {
			set.split[f.Fold], err = repo.UnfoldRemaining(ctx, r, segs[i:i+1], repo.EveryFold)
		}
	}
	return err
}

// unfoldUsable is repo.Unfold. After ErrFoldChanged, the usable segments no longer have the wanted folds.
func (set *segmentSet) unfoldUsable(ctx context.Context, r *repo.Repo, segs []object.Segment,
	wanted func(object.Segment) bool,
) ([]object.Segment, error) {
	out, err := repo.Unfold(ctx, r, segs, wanted)
	if errors.Is(err, repo.ErrFoldChanged) {
		err = cmp.Or(set.listAgain(ctx, r, segs, wanted), err)
	}
	return out, err
}

// unfoldEdges unfolds where the wanted revisions begin and end, so that no others are read. It also unfolds
// where orphans end, which are counted.
func (l *logCheck) unfoldEdges(ctx context.Context) (err error) {
	windows := changelog.Windows(l.snaps, l.all)
	l.all, err = repo.TryUnfold(ctx, l.o.Repo, l.all, func(s object.Segment) bool {
		edge := slices.ContainsFunc(l.want, func(w span) bool {
			return s.Holds(w.first) && !l.wanted(w.first-1, w.first-1) ||
				s.Holds(w.last) && !l.wanted(w.last+1, w.last+1)
		})
		return edge || len(l.want) > 0 && changelog.BeginsWindow(windows, s)
	})
	return err
}
