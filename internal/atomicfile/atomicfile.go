package atomicfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"etcd-steward/internal/rootdir"
)

// Write writes data to path with the given mode. After an error path is unchanged. If root writes into
// another user's directory, the file belongs to that user.
func Write(path string, data []byte, mode os.FileMode) error {
	return WriteWith(path, data, func(f *os.File) error { return setModeAndOwner(f, mode) })
}

func setModeAndOwner(f *os.File, mode os.FileMode) error {
	return errors.Join(f.Chmod(mode), rootdir.InheritOwner(f))
}

// WriteWith is [Write] with a function that sets the mode and the owner of the new file.
func WriteWith(path string, data []byte, prepare func(*os.File) error) error {
	return writeFile(path, data, prepare, true)
}

// Create writes a new file that belongs to this process's user. It fails with [os.ErrExist] if path exists.
func Create(path string, data []byte, mode os.FileMode) error {
	return writeFile(path, data, func(f *os.File) error { return f.Chmod(mode) }, false)
}

func writeFile(path string, data []byte, prepare func(*os.File) error, replace bool) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), tempPrefix(path)+"*")
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("write %s: %w", path, errors.Join(err, f.Close(), os.Remove(f.Name())))
		}
	}()
	if err := prepare(f); err != nil {
		return err
	}
	if _, err := f.Write(data); err != nil {
		return err
	}
	return Commit(f, path, replace)
}

// tempPrefix and a number are the name of a temporary file for path.
func tempPrefix(path string) string { return "." + filepath.Base(path) + ".tmp-" }

// RemoveLeftovers removes the temporary files of processes that were killed while they wrote path. A write
// that is in progress would fail.
func RemoveLeftovers(path string) error {
	dir := filepath.Dir(path)
	names, err := rootdir.Names(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if strings.TrimRight(name, "0123456789") == tempPrefix(path) {
			err = errors.Join(err, os.Remove(filepath.Join(dir, name)))
		}
	}
	return err
}

// Commit makes an open temporary file durable, closes it and renames it to path, on the same file system.
// Unless replace is set, it fails with [os.ErrExist] if path exists. After an error the caller removes the
// file.
func Commit(f *os.File, path string, replace bool) error {
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if replace {
		if err := os.Rename(f.Name(), path); err != nil {
			return err
		}
		return SyncDir(filepath.Dir(path))
	}
	if err := os.Link(f.Name(), path); err != nil {
		return explainLink(err)
	}
	if err := os.Remove(f.Name()); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// CommitBelow is [Commit] for names below a root, which never lead out of it: for directories of other users.
// The file was created under the name from.
func CommitBelow(root *os.Root, f *os.File, from, to string, replace bool) error {
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if replace {
		if err := root.Rename(from, to); err != nil {
			return err
		}
		return SyncBelow(root, filepath.Dir(to))
	}
	if err := root.Link(from, to); err != nil {
		return explainLink(err)
	}
	if err := root.Remove(from); err != nil {
		return err
	}
	return SyncBelow(root, filepath.Dir(to))
}

// ErrNoLinks is the cause if a file cannot be created without replacing another.
var ErrNoLinks = errors.New("the file system has no hard links")

// explainLink recognizes the answers of FUSE and SMB mounts, and FAT's EPERM. The linked file is this
// process's own, so no permission can be missing.
func explainLink(err error) error {
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EPERM) {
		return fmt.Errorf("%w: %w", ErrNoLinks, err)
	}
	return err
}

// SyncBelow makes the names in a directory below a root durable.
func SyncBelow(root *os.Root, dir string) error { return syncOpened(root.Open(dir)) }

// SyncDir makes the names in a directory durable.
func SyncDir(dir string) error { return syncOpened(os.Open(dir)) }

func syncOpened(dir *os.File, err error) error {
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
