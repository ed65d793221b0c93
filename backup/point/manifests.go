package point

import (
	"context"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
)

// readManifests reads the manifests of the timelines in question: only they tell how far back each snapshot
// reaches. An unreadable one is set aside; an unreachable store is an error.
func (l *locator) readManifests(ctx context.Context) error {
	only := l.point.Timeline
	l.manifests, l.bad = map[object.SnapshotID]*object.Manifest{}, map[object.SnapshotID]error{}
	untrusted := refusals{repo: l.repo}
	all, err := l.inventory.Read(ctx, slices.DeleteFunc(l.catalog.Backups(),
		func(e repo.Entry) bool { return only != object.Timeline{} && e.Timeline != only })...)
	if err != nil {
		return err
	}
	for _, b := range all {
		switch e := b.Entry; {
		case b.Untrusted():
			untrusted.add(e, b.Problem)
		case b.Problem != nil:
			l.bad[e.ID] = b.Problem
		default:
			l.manifests[e.ID] = b.Manifest
			l.snaps = append(l.snaps, changelog.Snapshot{Entry: e, Compact: b.Manifest.Database.CompactRevision})
		}
	}
	l.siftSegments()
	usable, notes, blocked := untrusted.sift(l.catalog)
	if blocked != nil && len(usable.Backups()) == 0 {
		return blocked
	}
	l.catalog, l.notes, l.blocked = usable, append(l.notes, notes...), blocked
	l.windows = changelog.Windows(l.snaps, l.catalog.Segments)
	return nil
}

// withoutForgedBackups returns the catalog without the backups whose signers are ruled out.
func withoutForgedBackups(ctx context.Context, inv *timeline.Inventory, c *repo.Catalog,
) (*repo.Catalog, error) {
	all, err := inv.Read(ctx, c.Backups()...)
	forged := map[object.SnapshotID]bool{}
	for _, b := range all {
		forged[b.Entry.ID] = inv.Repo.Trust().PassOverError(b.Problem)
	}
	return WithoutEntries(c, func(e repo.Entry) bool { return forged[e.ID] }), err
}
