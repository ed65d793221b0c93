package control

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
)

// CheckWAL refuses a separate directory of the WAL in which a new etcd cannot start: etcd creates the WAL as
// a sibling named ".tmp", removes the directory, and renames. So etcd's user must be able to write to the
// parent, and the directory cannot be a mount point. CheckWAL changes nothing.
func CheckWAL(m *host.Machine, e *host.Workload, uid, gid int) error {
	wal, err := e.WALDir()
	if err != nil || wal == "" {
		return err
	}
	for _, mount := range e.Mounts {
		if inside := e.Value("wal-dir"); path.Clean(inside) == mount.Inside {
			return fail.Refused(fmt.Errorf(
				"WAL directory %s of %s is a mount point of its container, which etcd cannot rename",
				inside, e.Label()), "mount its parent directory, and repeat the command")
		}
	}
	dir, err := disk.FollowLinks(m.Path(wal))
	if err != nil {
		return err
	}
	if d, err := disk.Inspect(dir); err != nil {
		return err
	} else if d.Mount {
		return fail.Refused(fmt.Errorf("WAL directory %s of %s is a mount point, which etcd cannot rename",
			wal, e.Label()), "set wal-dir to a subdirectory, as in "+path.Join(wal,
			"wal")+", and repeat the command")
	}
	data, err := e.DataDir()
	if err != nil {
		return err
	}
	parent := filepath.Dir(dir)
	st, err := os.Stat(parent)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil // PrepareWAL creates it
	case err != nil:
		return fmt.Errorf("check the WAL's parent directory: %w", err)
	case parent == m.Path(data) || permits(st, uid, gid, 0o3):
		return nil
	}
	owner := disk.OwnerName(uid, gid)
	return fail.Refused(fmt.Errorf("etcd's user (%s) cannot write to %s, where it creates the WAL %s", owner,
		path.Dir(wal), path.Base(wal)), hint.F("{chown %s %s}, or set wal-dir to a subdirectory of one that etcd owns; then repeat the command",
		owner, path.Dir(wal)))
}

// PrepareWAL creates the parent of the WAL's directory for etcd's user if it is missing. Etcd creates the
// directory itself.
func PrepareWAL(m *host.Machine, e *host.Workload, uid, gid int) error {
	wal, err := e.WALDir()
	if err != nil || wal == "" {
		return err
	}
	dir, err := disk.FollowLinks(m.Path(wal))
	if err != nil {
		return err
	}
	parent := filepath.Dir(dir)
	if d, err := disk.Inspect(parent); err != nil || d.Exists {
		return errors.Join(err, CheckWAL(m, e, uid, gid))
	}
	return disk.Prepare(parent, uid, gid)
}
