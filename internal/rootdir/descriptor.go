package rootdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/platform"
)

// fdPath is the directory's name where no path leads through a descriptor. Root then has no protection from
// another user who renames it.
func (d *Dir) fdPath() string {
	if !platform.Linux {
		return d.name
	}
	return platform.PathOf(d.f)
}

// location is where the open directory is in the tree of directories.
func location(d *Dir) (string, error) {
	if !platform.Linux {
		return filepath.EvalSymlinks(d.name)
	}
	at, err := os.Readlink(d.fdPath())
	if errors.Is(err, fs.ErrNotExist) {
		return "", fail.Hint(errors.New("/proc is not mounted"), "mount -t proc proc /proc")
	}
	return at, err
}

// renameNew renames a directory within parent. It fails with fs.ErrExist if the new name is taken.
func renameNew(parent *os.File, from, to string) error {
	fd := int(parent.Fd())
	err := platform.RenameNew(fd, from, to)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) { // as on NFS
		return unix.Renameat(fd, from, fd, to)
	}
	return err
}
