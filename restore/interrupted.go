package restore

import (
	"context"
	"errors"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// RemoveLeftovers removes the working directories of interrupted restores to a data directory. walDir is ""
// unless the write-ahead log is separate. A complete result stays.
func RemoveLeftovers(dataDir, walDir string) error {
	pl, err := newPlacement("", dataDir, walDir)
	if err == nil {
		err = pl.open()
	}
	if err != nil {
		return err
	}
	return errors.Join(pl.explainPaths(pl.removeLeftovers()), pl.close())
}

// Record tells the repository that a backup was restored as a new cluster with this content. It completes a
// restore that was interrupted once its directory was in place.
func (b Built) Record(ctx context.Context, r *repo.Repo, from object.SnapshotID, as object.ClusterID) error {
	c, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return err
	}
	found, err := point.Find(r, c, []object.SnapshotID{from})
	if err != nil {
		return err
	}
	return addSuccessor(ctx, r, repo.Successor{
		ClusterID: as, From: from, Timeline: found[0].Timeline,
		Revision: b.Revision, NewRevision: b.NewRevision,
	})
}
