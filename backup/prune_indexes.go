package backup

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/internal/backup/logindex"
)

// spentIndexes returns the indexes for whose revisions the policy keeps no segment. A stored plan cannot name
// them, since released programs would refuse that plan.
func spentIndexes(ctx context.Context, r *repo.Repo, c *repo.Catalog, decided []retention.SegmentDecision,
) (spent []object.Segment, _ error) {
	timelines := slices.Clone(c.Recorded) // an earlier release may have pruned all segments of one
	for _, d := range decided {
		if !slices.Contains(timelines, d.Segment.Timeline) {
			timelines = append(timelines, d.Segment.Timeline)
		}
	}
	for _, t := range timelines {
		all, err := logindex.List(ctx, r, t)
		if err != nil {
			return nil, err
		}
		spent = append(spent, slices.DeleteFunc(all, func(x object.Segment) bool {
			// The segments of a later index can be missing from the catalog.
			return x.Modified.After(c.Latest) || slices.ContainsFunc(decided, func(d retention.SegmentDecision) bool {
				return d.Keep && d.Segment.Timeline == t && d.Segment.First <= x.Last && x.First <= d.Segment.Last
			})
		})...)
	}
	return spent, nil
}

// removeIndexes leaves locked ones to a later prune.
func (o *PruneOptions) removeIndexes(ctx context.Context, spent []object.Segment) error {
	for _, x := range spent {
		// In a bucket with versions, a deletion would hide a locked object. A janitor may be denied this request.
		if info, _ := o.Repo.Store().Head(ctx, x.Key); info.RetainUntil.After(o.Now().Add(-object.SkewMax)) {
			continue
		}
		if err := o.Repo.Store().Delete(ctx, x.Key); err != nil && !errors.Is(err, store.Locked) {
			return err
		}
	}
	return nil
}
