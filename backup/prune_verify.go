package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
)

// countUnverified returns how many backups stay that would be removed if all were verified.
func (o *PruneOptions) countUnverified(items []retention.Item, now time.Time) (n int) {
	stays := map[object.SnapshotID]bool{}
	for _, d := range retention.Apply(o.Policy, items, now, o.Location) {
		stays[d.Item.ID] = d.Keep
	}
	for _, d := range retention.Apply(o.Policy, verify.AllCounting(items), now, o.Location) {
		if !d.Keep && stays[d.Item.ID] {
			n++
		}
	}
	return n
}

// verifyFirst verifies the backups that the policy would keep if all were verified, as they are the ones that
// replace others. If one is bad or cannot be opened, the next one takes its place. It returns the items with
// the results.
func (o *PruneOptions) verifyFirst(
	ctx context.Context, c *repo.Catalog, items []retention.Item,
	skip map[object.SnapshotID]bool, now time.Time,
) ([]retention.Item, error) {
	if o.VerifyFirst == nil || o.DryRun && !o.census(now).ReadBackCounts() {
		return items, nil
	}
	for {
		due := verify.Due(o.Policy, items, skip, now, o.Location)
		if len(due) == 0 {
			return items, nil
		}
		for i := range items {
			it := &items[i]
			if !due[it.ID] {
				continue
			}
			err := o.verifyItem(ctx, c, it, now)
			switch {
			case errors.Is(err, store.Denied) && o.WithoutIdentity:
				return items, nil // the janitor role alone reads no data, and relies on the checks of others
			case errors.Is(err, trust.ErrUntrusted): // it neither replaces another one nor is kept by this
			case errors.Is(err, envelope.ErrNoIdentity) && it.Recipients != items[len(items)-1].Recipients:
				// The newest backup of former recipients stays, long after their identity was put away.
			case err != nil:
				return nil, fmt.Errorf("verify backups before others are removed: %w", err)
			}
			skip[it.ID] = !it.Counts
		}
	}
}

// verifyItem verifies one backup, and updates its item.
func (o *PruneOptions) verifyItem(ctx context.Context, c *repo.Catalog, it *retention.Item,
	now time.Time,
) error {
	if o.DryRun { // it must not show fewer removals than the real run makes
		it.Counts = true
		return nil
	}
	v := *o.VerifyFirst
	if v.Repo = o.Repo; v.Now == nil {
		v.Now = o.Now
	}
	e, _ := c.Find(it.ID) // the items are those of the catalog
	verdict, err := v.Backup(ctx, e, fmt.Sprintf("verify %s", it.ID))
	if err != nil {
		return err
	}
	check := &coord.Verification{
		Level: verdict.Level, OK: verdict.OK, Signed: &trust.Verdict{State: trust.Trusted},
	}
	it.Good = verdict.OK || verdict.Unknown
	it.Verified, it.Counts = it.Verified || check.Proves(), o.census(now).Counts(verdict.Signed, check)
	return nil
}

func (o *PruneOptions) census(now time.Time) verify.Census {
	return verify.Census{
		Repo: o.Repo, Now: now, WithoutIdentity: o.WithoutIdentity,
		Decrypts: o.VerifyFirst != nil && len(o.VerifyFirst.Identities) > 0,
	}
}
