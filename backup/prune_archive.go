package backup

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/timeline"
)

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
