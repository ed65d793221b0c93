package backup

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
)

// leaveLocked takes the folds between two locked segments out of the queue, and counts them as locked. Under
// a long Object Lock, most expired segments wait for weeks, and each prune would plan and probe all of them.
// A member without a lock is removed when that of a neighbour ends.
func (q *removalQueue) leaveLocked(ctx context.Context, r *repo.Repo, now time.Time) retention.SegmentsRemoved {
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
