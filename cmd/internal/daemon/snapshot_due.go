package daemon

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
)

// repository answers questions about the backups of a cluster.
type repository struct {
	*repo.Repo
	log *slog.Logger
}

// maxSkew is how far the clocks of two masters may differ. A backup dated further ahead comes from a host
// with a wrong clock: it neither replaces a tick nor counts as fresh.
const maxSkew = 15 * time.Minute

// hasBackup reports whether there is a complete backup.
func (r repository) hasBackup(ctx context.Context) (bool, error) {
	return r.anySince(ctx, time.Time{}, func(repo.Entry) bool { return true })
}

// streamedSince reports whether a complete backup was streamed from etcd at t or later. A compacted one is
// dated by its content and does not show that etcd can be backed up, so it does not count for the schedule.
func (r repository) streamedSince(ctx context.Context, t time.Time) (bool, error) {
	return r.anySince(ctx, t, r.streamed(ctx))
}

func (r repository) anySince(ctx context.Context, t time.Time, counts func(repo.Entry) bool) (bool, error) {
	catalog, err := repo.BackupCatalog(ctx, r.Repo)
	if err != nil {
		return false, err
	}
	from, until := t.Truncate(time.Millisecond), wallNow().Add(maxSkew) // IDs have milliseconds
	return slices.ContainsFunc(catalog.Backups(), func(e repo.Entry) bool {
		at := e.ID.Time()
		return !at.Before(from) && !at.After(until) && counts(e)
	}), nil
}

// streamed reports whether a backup was streamed from etcd; false if its manifest cannot be read.
func (r repository) streamed(ctx context.Context) func(repo.Entry) bool {
	return func(e repo.Entry) bool {
		m, err := r.Manifest(ctx, e)
		if err != nil {
			r.log.Debug("manifest not readable", "id", e.ID, "error", err)
		}
		return err == nil && m.MadeFrom == nil && !timeline.IsVariant(m)
	}
}

// usable reports whether a backup can be restored according to its manifest, or whether this role cannot read
// manifests.
func (r repository) usable(ctx context.Context) func(repo.Entry) bool {
	return func(e repo.Entry) bool {
		_, err := r.Manifest(ctx, e)
		return err == nil || store.KindOf(err) == store.Denied
	}
}
