package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
)

// decidePrune reads the repository and applies the policy. In a dry run, a refusal is part of the result.
func (o *PruneOptions) decidePrune(ctx context.Context) (*PruneResult, error) {
	catalog, err := o.Repo.FoldedCatalog(ctx)
	if err != nil {
		return nil, err
	}
	entries, now := catalog.Backups(), o.Now()
	items, forged, err := o.census(now).Items(ctx, catalog, entries)
	if err != nil {
		return nil, err
	}
	keeps, err := o.readKeeps(ctx, items)
	if err != nil {
		return nil, err
	}
	unreadable := len(entries) - len(items)
	if items, err = o.verifyFirst(ctx, catalog, items, forged, now); err != nil {
		return nil, err
	}
	res := &PruneResult{
		Store: o.Repo.Store().String(), DryRun: o.DryRun, Policy: o.Policy.String(),
		Keep: []Fate{}, Remove: []Fate{}, Unreadable: unreadable,
	}
	if why := o.Repo.Trust().Override(); why != "" {
		res.Policy += "; untrusted backups can replace others: " + why
	}
	if o.AllowUnverified != "" {
		items = verify.AllCounting(items)
		res.Policy += "; unverified backups can replace others: " + o.AllowUnverified
	} else {
		res.Unverified = o.countUnverified(items, now)
	}
	segs, err := o.unfoldMixed(ctx, catalog.Segments, items, now)
	if err != nil {
		return nil, err
	}
	decisions := retention.Apply(o.Policy, items, now, o.Location)
	o.keepIrremovable(ctx, decisions)
	refused := o.decideSegments(res, segs, decisions, now)
	files, err := o.decideArchive(ctx, catalog, items, keeps, now)
	if err != nil {
		return nil, err
	}
	whole := timeline.WithArchive(catalog)
	// The files come first: a plan checks that one of the last backups that it keeps exists.
	res.addBackups(whole.Backups(), slices.Concat(files, decisions), now)
	for _, e := range o.abandonedUploads(whole, now) {
		if !keeps.Ends(o.Repo.Documents())[e.ID].After(now) { // its data can be restored by hand
			res.Remove = append(res.Remove, fateOf(e, []string{"upload unfinished for a day"}))
		}
	}
	slices.SortStableFunc(res.Remove, func(a, b Fate) int { return a.Time.Compare(b.Time) })
	if err := cmp.Or(retention.Guard(o.Policy, decisions, now, o.Location, o.AllowLarge),
		refused); err != nil {
		if !o.DryRun {
			return nil, err
		}
		res.Refused = err.Error()
	}
	return res, cmp.Or(o.decideKits(ctx, res, catalog), o.decideIndexes(ctx, res, catalog))
}

// readKeeps returns the keeps, and applies them to the items.
func (o *PruneOptions) readKeeps(ctx context.Context, items []retention.Item) (retention.Keeps, error) {
	keeps, err := retention.ListKeeps(ctx, o.Repo.Documents(), "")
	o.applyKeeps(keeps, items)
	return keeps, err
}

func (o *PruneOptions) applyKeeps(keeps retention.Keeps, items []retention.Item) {
	longest := keeps.Longest(o.Repo.Documents())
	for i, it := range items {
		items[i].KeptUntil = longest[it.ID].Until
		items[i].Undated = it.Undated && !longest[it.ID].IsRelease()
	}
}

// keepIrremovable keeps the backups that the execution would leave, so that the plan shows what happens.
func (o *PruneOptions) keepIrremovable(ctx context.Context, decisions []retention.Decision) {
	for i, d := range decisions {
		if d.Keep || d.Item.Good {
			continue
		}
		e := repo.Entry{Timeline: d.Item.Timeline, Revision: d.Item.Revision, ID: d.Item.ID}
		_, err := repo.ReadManifest(ctx, o.Repo, e)
		if why := retention.RemovalObstacle(err); why != "" {
			decisions[i].Keep, decisions[i].Why = true, []string{why}
		}
	}
}

// addBackups sorts the backups into Keep and Remove.
func (r *PruneResult) addBackups(entries []repo.Entry, decisions []retention.Decision, now time.Time) {
	byID := map[object.SnapshotID]repo.Entry{}
	for _, e := range entries {
		byID[e.ID] = e
	}
	for _, d := range decisions {
		f := fateOf(byID[d.Item.ID], d.Why)
		f.Time = d.Item.Time // for a file of the archive, its own date
		if d.Item.Counts {
			r.Counting++
		}
		if d.Keep {
			r.Keep = append(r.Keep, f)
			continue
		}
		if d.Item.RetainUntil.After(now) {
			f.LockedUntil = d.Item.RetainUntil
		}
		r.Remove = append(r.Remove, f)
	}
}

// abandonedUploads returns the uploads that are abandoned by this clock and, if it is known, by the store's.
// With a clock that is a day ahead, a running upload would lose its data and then get a manifest.
func (o *PruneOptions) abandonedUploads(c *repo.Catalog, now time.Time) []repo.Entry {
	if o.leased && c.Latest.Before(now) {
		now = c.Latest
	}
	return c.Abandoned(now)
}

func fateOf(e repo.Entry, why []string) Fate {
	return Fate{
		ID: e.ID, Time: e.Time(), Revision: e.Revision, Bytes: e.Data.Size + e.Manifest.Size,
		Why: why, entry: e,
	}
}
