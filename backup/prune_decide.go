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

// decideArchive decides about the files that were imported from directories. The backups are decided without
// them, so a file replaces none. After its first 30 days, a file stays if the policy would keep a backup of
// the file's own date. If that is a guess, the file takes no other's place, and stays until it is released.
func (o *PruneOptions) decideArchive(ctx context.Context, c *repo.Catalog, backups []retention.Item,
	keeps retention.Keeps, now time.Time,
) ([]retention.Decision, error) {
	a, err := timeline.ReadArchive(ctx, o.Repo, c)
	if err != nil || len(a.Files) == 0 {
		return nil, err
	}
	c = timeline.ArchiveOf(c)
	files, forged, err := o.census(now).Items(ctx, c, c.Backups())
	if err != nil {
		return nil, err
	}
	byID := map[object.SnapshotID]timeline.ArchivedFile{}
	for _, f := range a.Files {
		byID[f.Entry.ID] = f
	}
	for i := range files {
		it := &files[i]
		it.Undated = byID[it.ID].IsGuess()
		if at := byID[it.ID].Time; !at.IsZero() && at.Before(it.Time) {
			it.Time = at
		}
		it.Counts = it.Good && !forged[it.ID] // every page was checked at the import
		it.Recipients = ""                    // an old file is no way back to the present data
	}
	o.applyKeeps(keeps, files)
	dated := slices.Clone(backups)
	var all, decided []retention.Decision
	for _, it := range files {
		switch {
		case !byID[it.ID].IsGuess():
			dated = append(dated, it)
		case it.Undated || it.KeptUntil.After(now):
			all = append(all, retention.Apply(o.Policy, []retention.Item{it}, now, o.Location)...)
		default:
			all = append(all, retention.Decision{Item: it, Why: []string{"released"}})
		}
	}
	for _, d := range append(all, retention.Apply(o.Policy, dated, now, o.Location)...) {
		f, isFile := byID[d.Item.ID]
		if !isFile {
			continue
		}
		until := f.Entry.Time().Add(object.ArchiveKeptFor)
		if until.After(now) && until.After(d.Item.KeptUntil) && !d.Item.Undated {
			d.Keep = true
			d.Why = []string{"imported; kept at least until " + until.UTC().Format(time.DateOnly)}
		}
		d.Item.Counts = false // the result counts only backups
		decided = append(decided, d)
	}
	return decided, nil
}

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
