package point

import (
	"context"
	"sync"

	"etcd-steward/backup/changes/cover"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
)

// manifestReaders lets the backups of the default retention be read at once.
const manifestReaders = 64

// readManifests reads the manifests of the timelines in question: only they tell how far back each snapshot
// reaches. An unreadable one is set aside; an unreachable store is an error.
func (l *locator) readManifests(ctx context.Context) error {
	only := l.point.Timeline
	l.manifests, l.bad = map[object.SnapshotID]*manifest.Manifest{}, map[object.SnapshotID]error{}
	untrusted := refusals{repo: l.repo}
	var mu sync.Mutex
	backups := l.catalog.Backups()
	err := eachAtOnce(ctx, manifestReaders, backups, func(ctx context.Context, _ int, e repo.Entry) error {
		if only != (object.Timeline{}) && e.Timeline != only {
			return nil
		}
		m, err := l.repo.Manifest(ctx, e)
		_, about := damage.Of(ctx, err)
		mu.Lock()
		defer mu.Unlock()
		switch {
		case untrusted.add(e, err):
		case about:
			l.bad[e.ID] = err
		case err != nil:
			return err
		default:
			l.manifests[e.ID] = m
			l.snaps = append(l.snaps, cover.Snapshot{Entry: e, Compact: m.Database.CompactRevision})
		}
		return nil
	})
	if err != nil {
		return err
	}
	l.siftSegments()
	usable, notes, blocked := untrusted.sift(l.catalog)
	if blocked != nil && len(usable.Backups()) == 0 {
		return blocked
	}
	l.catalog, l.notes, l.blocked = usable, append(l.notes, notes...), blocked
	l.windows = cover.Windows(l.snaps, l.catalog.Segments)
	return nil
}
