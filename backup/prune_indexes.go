package backup

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
)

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
