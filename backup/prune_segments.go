package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// SegmentsFate is the decision about consecutive segments of the change log.
type SegmentsFate struct {
	Timeline object.Timeline `json:"timeline"`
	First    object.Revision `json:"first"`
	Last     object.Revision `json:"last"`
	Segments int             `json:"segments"`
	Bytes    int64           `json:"bytes"`
	// Oldest and Newest are when the first and the last of them were closed.
	Oldest time.Time `json:"oldest"`
	Newest time.Time `json:"newest"`
	Keep   bool      `json:"keep"`
	Why    string    `json:"why"`
}

// unfoldMixed unfolds until the policy can decide about each fold as a whole.
func (o *PruneOptions) unfoldMixed(ctx context.Context, segs []object.Segment, items []retention.Item,
	now time.Time,
) (_ []object.Segment, err error) {
	for {
		mixed := retention.MixedFolds(o.Policy, items, segs, now, o.Location)
		if len(mixed) == 0 {
			return segs, nil
		}
		segs, err = repo.UnfoldRemaining(ctx, o.Repo, segs,
			func(s object.Segment) bool { return mixed[s.Fold] })
		if err != nil {
			return nil, err
		}
	}
}

// decideSegments decides about the change log, and changes ds to keep the backups that it needs.
func (o *PruneOptions) decideSegments(res *PruneResult, segs []object.Segment, ds []retention.Decision,
	now time.Time,
) error {
	res.segments = retention.Moments(o.Policy, ds, segs, now)
	for _, d := range res.segments {
		res.Segments = addFate(res.Segments, d)
	}
	gone := slices.ContainsFunc(res.segments, func(d retention.SegmentDecision) bool { return !d.Keep })
	over := retention.OverdueMoments(o.Policy, ds, res.segments, now, o.Location)
	if !gone || over <= overdueSegments || o.AllowLarge {
		return nil
	}
	return fail.Refused(
		fmt.Errorf(
			"%d segments of the change log would have been removed a week ago by this policy (%s): the "+
				"policy was changed, or prune has not run for a long time", over, o.Policy),
		hint.F("check `{steward backup prune --dry-run}`; to confirm: {steward backup prune --allow-large}"))
}

// overdueSegments is how many segments a corrected clock, or verifications that failed for a day, can make
// overdue.
const overdueSegments = 2

// addFate joins consecutive segments with the same fate, so that thousands of them need only a few lines.
func addFate(all []SegmentsFate, d retention.SegmentDecision) []SegmentsFate {
	s := d.Segment
	oldest, at := repo.FirstSegmentID(s).Time(), s.ID.Time()
	if n := len(all); n > 0 {
		if last := &all[n-1]; last.Timeline == s.Timeline && last.Keep == d.Keep && last.Why == d.Why {
			last.Last = max(last.Last, s.Last)
			last.Segments += repo.CountSegments(s)
			last.Bytes += s.Size
			if oldest.Before(last.Oldest) {
				last.Oldest = oldest
			}
			if at.After(last.Newest) {
				last.Newest = at
			}
			return all
		}
	}
	return append(all, SegmentsFate{
		Timeline: s.Timeline, First: s.First, Last: s.Last, Segments: repo.CountSegments(s), Bytes: s.Size,
		Oldest: oldest, Newest: at, Keep: d.Keep, Why: d.Why,
	})
}

// A removalQueue has the segments that a prune is still to remove, oldest first. It lists the members of a
// fold only when the next plan has room for them.
type removalQueue struct {
	ready   []object.Segment
	reasons map[string]string // of the ready ones, by key
	later   []retention.SegmentDecision
}

func (r *PruneResult) segmentsToGo() *removalQueue {
	return &removalQueue{
		reasons: map[string]string{},
		later: slices.DeleteFunc(slices.Clone(r.segments),
			func(d retention.SegmentDecision) bool { return d.Keep }),
	}
}

func (q *removalQueue) objects() int {
	n := len(q.ready)
	for _, d := range q.later {
		n += repo.CountSegments(d.Segment)
	}
	return n
}

// moveTo moves as many segments to a plan as that can have.
func (q *removalQueue) moveTo(ctx context.Context, r *repo.Repo, p *retention.PrunePlan) error {
	for ; len(q.later) > 0 && len(q.ready) < retention.PlanSegmentsMax; q.later = q.later[1:] {
		d := q.later[0]
		members, err := repo.UnfoldRemaining(ctx, r, []object.Segment{d.Segment}, repo.EveryFold)
		if err != nil {
			return err
		}
		for _, s := range members {
			q.ready, q.reasons[s.Key] = append(q.ready, s), d.Why
		}
	}
	n := p.AddSegments(q.ready, func(s object.Segment) string { return q.reasons[s.Key] })
	for _, s := range q.ready[:n] {
		delete(q.reasons, s.Key)
	}
	q.ready = slices.Delete(q.ready, 0, n)
	p.SegmentsLater = q.objects()
	return nil
}

// leaveLocked takes the folds between two locked segments out of the queue, and counts them as locked. Under
// a long Object Lock, most expired segments wait for weeks, and each prune would plan and probe all of them.
// A member without a lock is removed when that of a neighbour ends.
func (q *removalQueue) leaveLocked(ctx context.Context, r *repo.Repo, now time.Time,
) retention.SegmentsRemoved {
	until := make([]time.Time, len(q.later))
	lockOf := func(key string) (time.Time, bool) {
		info, err := r.Store().Head(ctx, key) // after an error, the plan probes each member
		return info.RetainUntil, err == nil && info.RetainUntil.After(now)
	}
	_ = point.Each(ctx, q.later, func(_ context.Context, i int, d retention.SegmentDecision) error {
		if f := d.Segment.Fold; f != nil {
			if _, locked := lockOf(f.After); !locked {
				return nil
			}
			if end, locked := lockOf(f.Before); locked {
				until[i] = end
			}
		}
		return nil
	})
	var out retention.SegmentsRemoved
	left := map[*object.Fold]bool{}
	for i, d := range q.later {
		if !until[i].IsZero() {
			out.Locked, left[d.Segment.Fold] = out.Locked+repo.CountSegments(d.Segment), true
		}
		if until[i].After(out.LockedUntil) {
			out.LockedUntil = until[i]
		}
	}
	q.later = slices.DeleteFunc(q.later,
		func(d retention.SegmentDecision) bool { return left[d.Segment.Fold] })
	return out
}

// decideIndexes finds the indexes for whose revisions the policy keeps no segment. A stored plan cannot name
// them, since released programs would refuse that plan.
func (o *PruneOptions) decideIndexes(ctx context.Context, res *PruneResult, c *repo.Catalog) error {
	timelines := slices.Clone(c.Recorded) // an earlier release may have pruned all segments of one
	for _, d := range res.segments {
		if !slices.Contains(timelines, d.Segment.Timeline) {
			timelines = append(timelines, d.Segment.Timeline)
		}
	}
	isNeeded := func(x object.Segment) bool {
		isCovered := func(d retention.SegmentDecision) bool {
			s := d.Segment
			return d.Keep && s.Timeline == x.Timeline && s.First <= x.Last && x.First <= s.Last
		}
		// The segments of a later index can be missing from the catalog.
		return x.Modified.After(c.Latest) || slices.ContainsFunc(res.segments, isCovered)
	}
	for _, t := range timelines {
		all, err := changelog.ListIndexes(ctx, o.Repo, t)
		if err != nil {
			return err
		}
		res.indexes = append(res.indexes, slices.DeleteFunc(all, isNeeded)...)
	}
	return nil
}

// removeIndexes leaves locked ones to a later prune.
func (o *PruneOptions) removeIndexes(ctx context.Context, spent []object.Segment) error {
	for _, x := range spent {
		until, err := retention.LockedUntil(ctx, o.Repo.Store(), x.Key, o.Now())
		if err == nil && until.IsZero() {
			err = o.Repo.Store().Delete(ctx, x.Key)
		}
		if err != nil && !errors.Is(err, store.Locked) {
			return err
		}
	}
	return nil
}
