package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/platform"
)

// movableTo reports whether both files are on one file system whose leases show every user of a file. Those
// of overlayfs miss a mapping, and those of network file systems can miss other machines. It also checks the
// inode, so that a file that will be copied anyway waits for no update.
func (s *source) movableTo(dst *os.File) bool {
	fs := platform.FileSystem(dst)
	st, err := dst.Stat()
	return err == nil && st.Sys().(*syscall.Stat_t).Dev == s.info.Sys().(*syscall.Stat_t).Dev &&
		(fs == "ext4" || fs == "xfs") && checkInode(s.file, dst) == nil
}

// endsBy reports whether the database has no revision after last. It is false for 0.
func (s *source) endsBy(last object.Revision) bool { return last > 0 && s.held.Head.Revision <= last }

// moveBetweenUpdates is moveOver while no update runs. It gives up if one takes long.
func (s *source) moveBetweenUpdates(ctx context.Context, m *object.Manifest, dst *os.File,
	upTo object.Revision,
) (bool, error) {
	if err := s.closeFile(); err != nil { // an update may need it to finish
		return false, err
	}
	locked := awaitUpdate(ctx, s.dir.File()) == nil
	defer func() { _ = unix.Flock(int(s.dir.File().Fd()), unix.LOCK_UN) }() // or it ends with the copy
	if err := cmp.Or(s.openFile(ctx, m), ctx.Err()); err != nil || !locked || !s.endsBy(upTo) {
		return false, err
	}
	return s.moveOver(dst)
}

// moveOver renames the database over dst, a new file in a private directory, and takes it from its owner.
// It reports whether it has renamed it. After an error, dst's name must be removed.
func (s *source) moveOver(dst *os.File) (bool, error) {
	if checkPrivate(s.file, dst) != nil {
		return false, nil //nolint:nilerr // a copy is safe
	}
	s.compareStamp() // which the rename changes
	if os.Rename(s.dir.Join(dbName), dst.Name()) != nil {
		return false, nil //nolint:nilerr // as between two mounts of one file system
	}
	if err := s.takeOver(dst); err != nil {
		return true, fmt.Errorf("move %s: %w", dbName, err)
	}
	// After a power cut, the standby must not get back a file that the restore has changed.
	return true, s.dir.File().Sync()
}

// takeOver ends the former owner's access to the renamed file. Until then, no check of it lasts.
func (s *source) takeOver(dst *os.File) error {
	st, err := os.Lstat(dst.Name())
	if err != nil {
		return err
	}
	if !os.SameFile(st, s.info) {
		return errors.New("it was replaced meanwhile")
	}
	if err := errors.Join(s.file.Chown(os.Geteuid(), os.Getegid()), s.file.Chmod(0o600)); err != nil {
		return err
	}
	return checkPrivate(s.file, dst)
}

// checkMoved repeats the check of the file that has replaced dst. An open(2) that was permitted before the
// owner changed can complete later.
func checkMoved(dst *os.File) error {
	f, err := os.Open(dst.Name())
	if err != nil {
		return err
	}
	if err := errors.Join(checkInode(f, dst), checkNotOpen(f), f.Close()); err != nil {
		return fmt.Errorf("move %s: %w", dbName, err)
	}
	return nil
}
