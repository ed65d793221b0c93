package rebuild

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// openFunc opens a segment. The caller closes it.
type openFunc = func(ctx context.Context) (*changelog.Segment, error)

// Segment is a part of the change log that is opened when it is needed.
type Segment struct {
	object.Segment
	Open openFunc
	// origin can fetch the object ahead of time. It is optional.
	origin *origin
	// unlisted marks a placeholder: Open returns why the next segments could not be listed.
	unlisted bool
	// outline, if set, is visited in place of the segment.
	outline *changelog.Outline
}

// origin is a repository with the identities that decrypt its segments.
type origin struct {
	repo       *repo.Repo
	identities []age.Identity
}

// FromRepo makes the segments of a repository readable. Without an identity, only unencrypted ones are. To,
// Advance and Stream also accept folds up to their target.
func FromRepo(r *repo.Repo, segs []object.Segment, identities []age.Identity) []Segment {
	from, out := &origin{r, identities}, make([]Segment, len(segs))
	for i, s := range segs {
		out[i] = Segment{s, func(ctx context.Context) (*changelog.Segment, error) {
			return changelog.OpenSegment(ctx, r, s, identities)
		}, from, false, nil}
	}
	return out
}

// unfolded yields the segments, and in place of a fold its members, which it lists shortly before. If that
// fails, it ends with a segment whose Open returns the error.
func unfolded(ctx context.Context, segs []Segment) iter.Seq[Segment] {
	i := slices.IndexFunc(segs, func(s Segment) bool { return s.Fold != nil })
	if i < 0 {
		return slices.Values(segs)
	}
	from, names := segs[i].origin, namesOf(segs)
	return func(yield func(Segment) bool) {
		for batch, err := range repo.InBatches(ctx, from.repo, names) {
			if err != nil {
				failed := func(context.Context) (*changelog.Segment, error) { return nil, err }
				yield(Segment{Open: failed, unlisted: true})
				return
			}
			for _, s := range FromRepo(from.repo, batch, from.identities) {
				if !yield(s) {
					return
				}
			}
		}
	}
}

// prefetch reads the whole object, and returns how to open what was read.
func (o *origin) prefetch(ctx context.Context, s object.Segment) openFunc {
	data, err := changelog.ReadWhole(ctx, o.repo, s)
	return func(context.Context) (*changelog.Segment, error) {
		if err != nil {
			return nil, err
		}
		seg, err := changelog.NewSegment(io.NopCloser(bytes.NewReader(data)), s, o.identities)
		if err != nil {
			return nil, fmt.Errorf("open segment %s: %w", s.Key, err)
		}
		return seg, nil
	}
}

// needed returns the segments that begin at or below the target. It judges by their names alone whether
// revisions between the snapshot at base and the target are missing: nothing is fetched for a rebuild that
// cannot succeed.
func needed(segs []Segment, base, target revision.Revision) ([]Segment, error) {
	if later := func(s Segment) bool { return s.First > target }; slices.ContainsFunc(segs, later) {
		segs = slices.DeleteFunc(slices.Clone(segs), later)
	}
	if !slices.IsSortedFunc(segs, func(a, b Segment) int { return int(a.First - b.First) }) {
		return nil, errors.New("segments are not in order of their first revision")
	}
	end := base
	for _, s := range segs {
		if s.Timeline != segs[0].Timeline {
			return nil, fmt.Errorf("%w: segments of timelines %s and %s", damage.ErrContradiction, segs[0].Timeline,
				s.Timeline)
		}
		if s.First > end+1 && end < target {
			return nil, fmt.Errorf("%w: %d to %d, before segment %s",
				damage.ErrMissingRevisions, end+1, s.First-1, s.Key)
		}
		end = max(end, s.Last)
	}
	if end < target {
		return nil, fmt.Errorf("%w: %d to %d, after the newest segment", damage.ErrMissingRevisions, end+1, target)
	}
	return segs, nil
}

func namesOf(segs []Segment) []object.Segment {
	names := make([]object.Segment, len(segs))
	for i, s := range segs {
		names[i] = s.Segment
	}
	return names
}

// outlined is unfolded, and adds its outline to each segment that a question does not need whole.
func outlined(ctx context.Context, segs []Segment, q changelog.IndexQuestion) iter.Seq[Segment] {
	var search *changelog.IndexSearch
	if len(segs) > 0 && segs[0].origin != nil && q.Wants != nil {
		search = q.Search(ctx, segs[0].origin.repo, segs[0].origin.identities, namesOf(segs))
	}
	if search == nil {
		return unfolded(ctx, segs)
	}
	return func(yield func(Segment) bool) {
		var batch []Segment
		flush := func() bool {
			for i, outline := range search.Outlines(ctx, namesOf(batch)) {
				if batch[i].outline = outline; !yield(batch[i]) {
					return false
				}
			}
			batch = batch[:0]
			return true
		}
		for s := range unfolded(ctx, segs) {
			if batch = append(batch, s); len(batch) == repo.FoldBatchSize && !flush() {
				return
			}
		}
		flush()
	}
}
