package cluster

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
)

// successorsOf returns where the new data are built, and a separate WAL; "" if there is none.
func successorsOf(j *job) (next [2]string, err error) {
	dirs, err := j.dirs()
	for i := 0; err == nil && i < len(dirs); i++ {
		next[i], err = disk.SuccessorPath(dirs[i], j.suffix())
	}
	return next, err
}

// removeLeftovers removes the temporary files and directories of a step that was interrupted. They are in
// nobody's way, so a failure is only a warning.
func removeLeftovers(j *job) {
	next, err := successorsOf(j)
	if err == nil {
		err = restore.RemoveLeftovers(next[0], next[1])
	}
	if err = errors.Join(err, control.RemoveLeftovers(j.machine, j.Plan.ID)); err != nil {
		term.Warn(j.Say, "cannot remove temporary files: %v", err)
	}
}

// undoRebuild removes incomplete data. Complete ones stay, since etcd may have written to them. It never
// fails: a machine that cannot take part must not block the rollback.
func (s *Site) undoRebuild(ctx context.Context, t *plan.Task) error {
	_ = s.do(func(*job, context.Context) error { return nil })(ctx, t) // every undo removes leftovers
	return nil
}

// adoptRebuilt reports the data that an earlier run has built. That run may not have recorded the new
// cluster, whose backups the repository would then refuse.
func adoptRebuilt(ctx context.Context, j *job, dataDir string) error {
	built, err := restore.ReadBuilt(ctx, dataDir, j.basis.Bump, j.basis.Compacted)
	if err != nil {
		return err
	}
	if j.Output = built; j.whole.Clone {
		return nil // it is no successor
	}
	if err := built.Record(ctx, j.site.Repo, j.basis.Snapshot, j.basis.ClusterID); err != nil &&
		j.member.Name == j.basis.Members[0].Name { // the others may lack the permission
		term.Warn(j.Say, "%v", err)
	}
	return context.Cause(ctx)
}

// checkRebuilt refuses to continue if rebuilt data have disappeared while the old ones are in place.
// Otherwise etcd could start on the old database with the new WAL.
func checkRebuilt(j *job) error {
	dirs, err := j.dirs()
	if err != nil {
		return err
	}
	if id, err := j.machine.Whose(j.etcd); err != nil || id.Cluster == uint64(j.basis.ClusterID) {
		return nil //nolint:nilerr // there are no old data
	}
	for _, dir := range dirs {
		next, err := disk.SuccessorPath(dir, j.suffix())
		if err != nil {
			return err
		}
		placed, err := disk.Succeeded(dir, j.suffix())
		if err == nil && !placed && !disk.Exists(next) {
			err = fail.Refused(fmt.Errorf("the rebuilt directory %s has disappeared", next),
				hint.F("type on every master: {steward restore rollback}; then make a new plan"))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
