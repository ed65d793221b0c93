package membercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"etcd-steward/backup/snapshot"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
)

// A localBackup is the backup before a change without a store. It is a plain file, which can be copied and
// restored anywhere, and which no earlier cluster of this machine can be in conflict with.
type localBackup struct {
	*command.Session
	access probe.Access
	planID string
}

// take returns the path of the snapshot. The plan has compared the members before.
func (b localBackup) take(ctx context.Context, say func(format string, a ...any)) (path string, err error) {
	dir, err := rootdir.MakeState(filepath.Join(b.StateDir(), "backups"))
	if err != nil {
		return "", err
	}
	b.EncryptLocally()
	o := snapshot.SpoolOptions{Outline: true}
	if o.Recipients, err = b.Config.Recipients(); err != nil {
		return "", err
	}
	if o.Dir, err = b.SpoolDir(); err != nil {
		return "", err
	}
	cluster := snapshot.Cluster{Access: b.access}
	v, err := cluster.Look(ctx)
	if err != nil {
		return "", err
	}
	member, err := snapshot.Choose(v, false)
	if err != nil {
		return "", err
	}
	spool, err := snapshot.Stream(ctx, cluster, member, o)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, spool.Close()) }()
	if _, err := spool.Prove(ctx); err != nil {
		return "", err
	}
	path, protection := filepath.Join(dir, b.planID+".db.zst"), "not encrypted"
	if len(o.Recipients) > 0 {
		path, protection = path+".age", "encrypted"
	}
	if err := keepSnapshot(spool.Object(), path); err != nil {
		return "", fmt.Errorf("write %s: %w", path, err)
	}
	say("backup %s: revision %d, %s, %s", path, spool.Revision, term.Bytes(spool.Size), protection)
	return path, nil
}

// keepSnapshot uses one temporary name, so that a resumed step overwrites the remains of a killed one.
func keepSnapshot(object *os.File, path string) error {
	info, err := object.Stat()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path+".part", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err = disk.CheckSpace(f, filepath.Dir(path), info.Size()); err == nil {
		_, err = io.Copy(f, io.NewSectionReader(object, 0, info.Size()))
	}
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	return atomicfile.Commit(f, path, true)
}
