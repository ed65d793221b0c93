package rebuild

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/rootdir"
)

// scratchPattern matches the working directories. Each is locked by its process; the database cannot be, as
// opening it also requires its lock.
const scratchPattern = "steward-scratch-*"

// ScratchDir is a private working directory with one decrypted database.
type ScratchDir struct {
	File *os.File // the database

	around *rootdir.Dir
	dir    *rootdir.Dir // open for its lock
	owned  *plaintext.Owned
}

// NewScratchDir creates a working directory in dir if space bytes are free, and removes those of killed
// processes.
func NewScratchDir(dir string, space int64) (_ *ScratchDir, err error) {
	if err := rootdir.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the scratch directory: %w", err)
	}
	real, err := rootdir.Resolve(dir)
	if err != nil {
		return nil, fail.Hint(fmt.Errorf("open the scratch directory: %w", err),
			"choose another directory with --spool-dir")
	}
	around, err := rootdir.OpenDir(real)
	if err != nil {
		return nil, fmt.Errorf("open the scratch directory: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(around.Explain(err), around.Close())
		}
	}()
	sweepScratch(around)
	if err := CheckSpace(around.File(), dir, space); err != nil {
		return nil, fail.Hint(err, "choose another directory with --spool-dir")
	}
	for range 10 { // another process's sweep may take the directory before it is locked
		s, err := lockedScratch(around)
		if err != nil || s != nil {
			return s, err
		}
	}
	return nil, fmt.Errorf("create a scratch directory in %s: another process keeps removing it", dir)
}

// lockedScratch returns nil if another process removed the directory before it was locked.
func lockedScratch(around *rootdir.Dir) (*ScratchDir, error) {
	path, err := os.MkdirTemp(around.Join(), scratchPattern)
	if err != nil {
		return nil, fmt.Errorf("create a scratch directory: %w", err)
	}
	s := &ScratchDir{around: around}
	s.dir, err = around.OpenPrivate(filepath.Base(path))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("create a scratch directory: %w", err)
	}
	if unix.Flock(int(s.dir.File().Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		return nil, s.dir.Close()
	}
	s.File, err = os.OpenFile(s.Beside("db"), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrNotExist) {
		return nil, s.dir.Close()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create a scratch file: %w", err), s.dir.Explain(err),
			s.dir.Close())
	}
	s.owned = plaintext.Own(func() error { return s.dir.RemoveFrom(around, "") })
	return s, nil
}

// sweepScratch removes working directories that no process has locked.
func sweepScratch(around *rootdir.Dir) {
	left, err := filepath.Glob(around.Join(scratchPattern))
	if err != nil {
		return
	}
	for _, path := range left {
		dir, err := around.OpenPrivate(filepath.Base(path)) // other users remove their own
		if err != nil {
			continue
		}
		if unix.Flock(int(dir.File().Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
			_ = dir.RemoveFrom(around, "")
		}
		_ = dir.Close()
	}
}

// Name returns the path of the directory, for code that itself checks whether another user has replaced it.
func (s *ScratchDir) Name() string { return s.dir.Name() }

// Beside returns the path of another file in the directory. If another user could replace the directory, only
// this process can use the path.
func (s *ScratchDir) Beside(name string) string {
	if s.around.Foreign() {
		return s.dir.Join(name)
	}
	return filepath.Join(s.dir.Name(), name)
}

// Unlink removes the directory now, so that not even a kill leaves the database behind. File stays open until
// Remove. Only this process can open it again, by the returned path.
func (s *ScratchDir) Unlink() (path string) {
	_ = s.owned.Release() // Remove tries again
	return platform.PathOf(s.File)
}

// Remove removes the directory, and replaces internal paths in the error.
func (s *ScratchDir) Remove(err *error) {
	*err = s.around.Explain(s.dir.Explain(*err))
	_ = s.File.Close() // or closed already
	_ = s.owned.Release()
	_ = s.dir.Close()
	_ = s.around.Close()
}

// CheckSpace returns an error unless the file system of f has need bytes free, beyond the reserve for an
// etcd on the same disk. The error calls it name.
func CheckSpace(f *os.File, name string, need int64) error {
	return disk.CheckSpace(f, name, need)
}

// CopyFile copies size bytes within the kernel, and starts to flush them.
func CopyFile(ctx context.Context, dst, src *os.File, size int64, progress func(int64)) error {
	const step = 32 << 20
	for done := int64(0); done < size; done += step {
		if err := ctx.Err(); err != nil {
			return err
		}
		progress(done)
		if _, err := io.CopyN(dst, src, min(step, size-done)); err != nil {
			return err
		}
		platform.WriteBack(dst, done, step)
	}
	return nil
}
