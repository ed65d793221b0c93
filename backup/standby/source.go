package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/wait"
)

// A source is a standby's database, opened by a reader. It is never parsed in place: the directory's owner
// can change it at any moment.
type source struct {
	dir   *rootdir.Dir
	owner uint32
	file  *os.File
	info  fs.FileInfo
	held  *held
}

// transfer puts the database of a snapshot's standby in the place of the empty file dst: by reflink, else
// by rename if it ends at moveUpTo or earlier, else as a copy. Of the Use, it sets only how.
func transfer(ctx context.Context, dir string, m *object.Manifest, dst *os.File, moveUpTo object.Revision,
	p point.Progress,
) (_ *held, use Use, err error) {
	var s source
	if s.dir, s.owner, err = openDir(dir); err != nil {
		return nil, use, err
	}
	defer func() { err = errors.Join(s.dir.Explain(err), s.closeFile(), s.dir.Close()) }()
	if err := s.openFile(ctx, m); err != nil {
		return nil, use, err
	}
	p.Report("fetch", 0, s.info.Size())
	use.Reflink = platform.Reflink(dst, s.file) == nil
	if !use.Reflink && s.endsBy(moveUpTo) && s.movableTo(dst) {
		use.Renamed, err = s.moveBetweenUpdates(ctx, m, dst, moveUpTo)
	}
	if err == nil && !use.Reflink && !use.Renamed {
		err = copyFile(ctx, dst, s.file, s.info.Size(), p)
	}
	if err != nil {
		return nil, use, err
	}
	p.Report("fetch", s.info.Size(), s.info.Size())
	if !use.Renamed {
		s.compareStamp()
	}
	return s.held, use, nil
}

// openFile takes bbolt's lock for readers, which keeps updates from writing until the file is closed.
func (s *source) openFile(ctx context.Context, m *object.Manifest) (err error) {
	if s.file, err = rootdir.Open(s.dir.Join(dbName)); err != nil {
		return err
	}
	if err := awaitUpdate(ctx, s.file); err != nil {
		return err
	}
	if s.info, err = s.file.Stat(); err != nil {
		return err
	}
	if s.held, err = awaitState(s.dir, m, s.info); err != nil {
		return err
	}
	if ownerOf(s.info) != s.owner { // a hard link to a file that the owner cannot read
		return fmt.Errorf("%s does not belong to the owner of its directory", dbName)
	}
	return nil
}

func (s *source) closeFile() (err error) {
	if s.file != nil {
		err, s.file = s.file.Close(), nil
	}
	return err
}

// compareStamp forgets the daemon's check if anything but an update has changed the file since.
func (s *source) compareStamp() {
	if st, err := s.file.Stat(); err != nil || s.held.Checked != nil && s.held.Checked.File != stampOf(st) {
		s.held.Checked = nil
	}
}

// stateWait is how long after a change of the database a reader expects the state that describes it.
const stateWait = 500 * time.Millisecond

// awaitState returns the description of a snapshot's database. An update replaces it just after it has
// unlocked the file, and with the earlier one the whole file would have to be checked.
func awaitState(d *rootdir.Dir, m *object.Manifest, db fs.FileInfo) (*held, error) {
	stamp := stampOf(db)
	wait := min(stateWait, time.Until(time.Unix(0, stamp.Changed).Add(stateWait)))
	for limit := time.Now().Add(wait); ; time.Sleep(lockPoll) {
		s, err := readState(d)
		if err == nil {
			err = s.usableFor(m)
		}
		if err != nil || s.Held.Checked == nil || s.Held.Checked.File == stamp || time.Now().After(limit) {
			return s.Held, err
		}
	}
}

const (
	// updateWait is how long a reader waits for an update to close the database.
	updateWait = 10 * time.Second
	lockPoll   = 20 * time.Millisecond
)

// awaitUpdate takes a shared lock on the database or its directory, as soon as no update has it locked.
func awaitUpdate(ctx context.Context, f *os.File) error {
	return wait.Retry{
		Every: lockPoll, Limit: updateWait,
		GiveUp: func(error) error { return fmt.Errorf("an update has locked it for more than %v", updateWait) },
	}.Do(ctx, func() (bool, error) {
		err := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB)
		return !errors.Is(err, unix.EWOULDBLOCK), err
	})
}

// copyFile copies size bytes, if the disk has space for them.
func copyFile(ctx context.Context, dst, src *os.File, size int64, p point.Progress) error {
	if err := rebuild.CheckSpace(dst, "the disk of the copy", size); err != nil {
		return err
	}
	if err := rebuild.CopyFile(ctx, dst, src, size, p.Stage("fetch", size)); err != nil {
		return fmt.Errorf("copy %s: %w", dbName, err)
	}
	return nil
}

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
