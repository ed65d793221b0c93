package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
)

// kitVersion is a version of a node kit as a listing shows it.
type kitVersion struct {
	object.KitName
	at       time.Time // when it was first seen on its host
	stored   time.Time
	manifest bool
	removal  retention.KitRemoval
}

// decideKits finds the node kits that no kept backup needs: those older than the one that was in use when the
// oldest of them was taken. A forged kit does not count as that one.
func (o *PruneOptions) decideKits(ctx context.Context, res *PruneResult, c *repo.Catalog) error {
	var oldest time.Time
	for _, f := range slices.Concat(res.Keep, res.Remove) {
		stays := f.LockedUntil.After(o.Now()) || slices.ContainsFunc(res.Keep,
			func(k Fate) bool { return k.ID == f.ID })
		if stays && (oldest.IsZero() || f.Time.Before(oldest)) {
			oldest = f.Time
		}
	}
	if oldest.IsZero() {
		return nil
	}
	found := map[string]bool{} // the hosts whose kit of that time is known
	for _, v := range kitVersions(c) {
		switch {
		case found[v.Host]:
			_, err := kit.StoreOf(o.Repo.Documents()).Counts(ctx, v.KitName, time.Time{})
			if object.IsRefusal(err) {
				return err
			}
			v.removal.Why = "older than the oldest backup's"
			res.Kits = append(res.Kits, v.removal)
		case v.manifest && !v.at.After(oldest):
			counts, err := kit.StoreOf(o.Repo.Documents()).Counts(ctx, v.KitName, time.Time{})
			if err != nil {
				return err
			}
			found[v.Host] = counts
		case !v.manifest && v.stored.Before(o.Now().Add(-unfinishedKit)):
			v.removal.Why = "upload unfinished for a day"
			res.Kits = append(res.Kits, v.removal)
		}
	}
	return nil
}

// unfinishedKit is longer than any upload takes.
const unfinishedKit = 24 * time.Hour

// kitVersions returns the node kits of all hosts, the newest first.
func kitVersions(c *repo.Catalog) (all []kitVersion) {
	for _, o := range c.Kits { // in the order of their keys: the manifest is before the data
		last := len(all) - 1
		if last < 0 || all[last].Host != o.ID.Host || all[last].ID != o.ID.ID {
			all = append(all, kitVersion{
				KitName: object.KitName{Host: o.ID.Host, ID: o.ID.ID, Manifest: true},
				at:      object.CredibleTime(o.ID.ID, o.Modified), stored: o.Modified,
				removal: retention.KitRemoval{Host: o.ID.Host, ID: o.ID.ID},
			})
			last++
		}
		v := &all[last]
		v.manifest = v.manifest || o.ID.Manifest
		v.removal.Keys = append(v.removal.Keys, o.Key)
		v.removal.Bytes += o.Size
	}
	slices.SortStableFunc(all, func(a, b kitVersion) int { return cmp.Compare(b.ID, a.ID) })
	return all
}
