package verify

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
)

// AllCounting returns the items as if every good one had been verified.
func AllCounting(items []retention.Item) []retention.Item {
	items = slices.Clone(items)
	for i := range items {
		items[i].Counts = items[i].Good
	}
	return items
}

// Due returns the unverified backups that a policy would keep if all were verified, except those to skip.
func Due(p retention.Policy, items []retention.Item, skip map[object.SnapshotID]bool, now time.Time,
	loc *time.Location,
) map[object.SnapshotID]bool {
	items = slices.DeleteFunc(slices.Clone(items), func(it retention.Item) bool { return skip[it.ID] })
	due := map[object.SnapshotID]bool{}
	for _, d := range retention.Apply(p, AllCounting(items), now, loc) {
		due[d.Item.ID] = d.Keep && d.Item.Good
	}
	for _, it := range items {
		if !due[it.ID] || it.Counts {
			delete(due, it.ID)
		}
	}
	return due
}

// unproven returns the backups that o.Kept would keep and that were never verified, followed by the chosen
// ones.
func (o *Options) unproven(ctx context.Context, c *repo.Catalog, chosen []repo.Entry) ([]repo.Entry, error) {
	items, forged, err := Census{Repo: o.Repo, Now: o.Now()}.Items(ctx, c, c.Backups())
	if err != nil {
		return nil, err
	}
	due := Due(*o.Kept, items, forged, o.Now(), nil)
	for _, e := range chosen {
		delete(due, e.ID)
	}
	all := slices.DeleteFunc(c.Backups(), func(e repo.Entry) bool { return !due[e.ID] })
	return append(all, chosen...), nil
}
