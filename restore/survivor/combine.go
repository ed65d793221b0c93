package survivor

import (
	"context"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/restore/survivor/salvage"
)

// combine gives each damaged directory the database of the newest snapshot or sound member that its log
// continues. The result takes the place of the directory, and of such a snapshot.
func combine(ctx context.Context, c Checker, all []*Directory) ([]*Directory, error) {
	snapshots := slices.DeleteFunc(slices.Clone(all), (*Directory).isHarmed)
	slices.SortStableFunc(snapshots, func(a, b *Directory) int { return b.Applied.Compare(a.Applied) })
	var used []*Directory
	for i, d := range all {
		if d.wal == "" || d.Damage+d.Doubt+d.Flaw == "" {
			continue
		}
		for _, s := range snapshots {
			if !d.isHarmed() && s.Applied.Index <= d.Applied.Index { // its own database is better
				continue
			}
			if s.wal != "" && !d.goesBeyond(s) {
				continue
			}
			both := &Directory{
				Path: d.Path, Base: s.Path, Archived: d.Archived, files: files{s.db, d.wal}, stop: d.stop,
				replaced: d.servedFile(),
			}
			err := both.read(ctx, c)
			if err != nil {
				return nil, err
			}
			reached, err := d.reached(ctx)
			if err != nil {
				return nil, err
			}
			why := both.whyUnrelated(reached)
			if why == "" {
				all[i], used = both, append(used, s)
				break
			}
			d.Unused = append(d.Unused, "its log cannot be applied to "+s.Path+": "+why)
		}
	}
	return slices.DeleteFunc(all, func(d *Directory) bool { return d.wal == "" && slices.Contains(used, d) }), nil
}

// goesBeyond reports whether a damaged member's log ends after all that a sound member has.
func (d *Directory) goesBeyond(sound *Directory) bool {
	if d.wal == "" || !d.isHarmed() {
		return false
	}
	log, _ := readLog(d.wal, 0, Position{}) // a damaged one counts as far as it goes
	isOwn := sound.Cluster == 0 || object.ClusterID(log.cluster) == sound.Cluster
	return isOwn && (log.last.Compare(sound.newest()) > 0 || d.Applied.Compare(sound.newest()) > 0)
}

// reached returns the last index that the database has included, also if it cannot be opened.
func (d *Directory) reached(ctx context.Context) (uint64, error) {
	if d.Damage == "" {
		return d.Applied.Index, nil
	}
	return salvage.LastIndex(ctx, d.db)
}

// whyUnrelated returns "" if the log continues the database. IDs, terms and indexes do not show that: a cluster
// that is created again has the same ones.
func (d *Directory) whyUnrelated(reached uint64) string {
	switch {
	case d.Damage+d.Flaw != "":
		return d.Damage + d.Flaw
	case d.Last.Index < reached:
		return "the log ends before the damaged database"
	case d.Doubt != "":
		return "they have different histories"
	case !d.confirmed:
		return "the log does not show where the snapshot ends"
	}
	return ""
}
