package pod

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
	"etcd-steward/restore/datadir"
)

// The data directory can be a mount point, so only what is in it is renamed.
func (e *etcd) member() string { return filepath.Join(e.dir, "member") }

// own is the directory for what steward keeps on the volume.
func (e *etcd) own() string { return filepath.Join(e.dir, "steward") }

// stage is where a restore is built. It is renamed to chosen once it is to replace the data.
func (e *etcd) stage() string  { return filepath.Join(e.own(), "stage") }
func (e *etcd) chosen() string { return filepath.Join(e.own(), "chosen") }

// stagedWAL is where the log of a restore is built, if that is apart.
func (e *etcd) stagedWAL() string { return filepath.Clean(e.walDir) + ".stage" }

func (e *etcd) wal() string { return cmp.Or(e.walDir, datadir.WALPath(e.dir)) }

// readDisk returns an error if the directory cannot be checked, which says nothing about its data.
func (m *member) readDisk(ctx context.Context) error {
	e := m.etcd
	d := examiner.Directory(ctx, examiner.Request{Dir: e.dir, WALDir: e.walDir}).Disk
	m.disk, m.memory = d, e.readMemory(d)
	switch d.State { //nolint:exhaustive // the others are verdicts
	case recovery.InUse:
		return fail.Refused(fmt.Errorf("an etcd runs on %s", e.dir), "stop it first")
	case recovery.NotChecked:
		return cmp.Or(context.Cause(ctx), errors.New(d.Unchecked))
	}
	return nil
}

// written returns when etcd last wrote to its database; zero if there is none.
// unusedSuffix marks what was set aside although it had no data.
const unusedSuffix = "-unused"

// setAside renames the data. The log goes first, since etcd cannot start on a database alone.
func (e *etcd) setAside(hasData bool) error {
	suffix := time.Now().UTC().Format("20060102T150405.000Z")
	if !hasData {
		suffix += unusedSuffix
	}
	for _, dir := range []string{e.walDir, e.member()} {
		if dir == "" {
			continue
		}
		_, _, err := disk.SetAside(dir, suffix)
		if err != nil {
			return err
		}
	}
	return nil
}

func (e *etcd) hasSetAside() bool {
	entries, _ := os.ReadDir(e.dir) // readDisk has reported that
	return slices.ContainsFunc(entries, func(entry os.DirEntry) bool {
		return strings.HasPrefix(entry.Name(), "member.bak-") && !strings.HasSuffix(entry.Name(), unusedSuffix)
	})
}

// clearStage removes a restore that was not used. All of it can be made again.
func (e *etcd) clearStage() error {
	err := errors.Join(os.RemoveAll(e.stage()), os.MkdirAll(e.own(), 0o700))
	if e.walDir != "" {
		err = errors.Join(err, os.RemoveAll(e.stagedWAL()))
	}
	return err
}

// install replaces the data by the restore that is staged. After the first rename, any start finishes that.
func (e *etcd) install() error {
	err := renameDurably(e.stage(), e.chosen())
	if err != nil {
		return err
	}
	return e.finishInstall()
}

func (e *etcd) finishInstall() error {
	restored := filepath.Join(e.chosen(), "member")
	if !disk.Exists(restored) {
		return os.RemoveAll(e.chosen())
	}
	err := e.dropRequest()
	isLogInPlace := e.walDir != "" && !disk.Exists(e.stagedWAL())
	if err == nil && !isLogInPlace {
		err = e.setAside(true)
	}
	if err == nil && e.walDir != "" && !isLogInPlace {
		err = renameDurably(e.stagedWAL(), e.walDir)
	}
	if err == nil {
		err = renameDurably(restored, e.member())
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(e.chosen())
}

// renameDurably also replaces an empty directory, which os.Rename does not.
func renameDurably(from, to string) error {
	_ = os.Remove(to) // it is missing or empty, or the rename fails
	err := os.Rename(from, to)
	if err != nil {
		return err
	}
	parent, err := os.Open(filepath.Dir(to))
	if err != nil {
		return err
	}
	return errors.Join(parent.Sync(), parent.Close())
}
