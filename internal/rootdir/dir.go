package rootdir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/platform"
)

// A Dir is an open directory. Paths that [Dir.Join] returns lead into that same directory while it is open,
// even if another user renames it or puts another one in its place. Usual paths are looked up again by every
// system call.
type Dir struct {
	f    *os.File
	name string
}

// OpenDir opens a directory by the path that [Resolve] returned. It fails if the path leads through a link by
// now.
func OpenDir(real string) (*Dir, error) {
	f, err := os.OpenFile(real, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	d := &Dir{f: f, name: filepath.Clean(real)}
	if at, err := location(d); err != nil || at != d.name && !inOtherRoot(d.name, at) {
		if err == nil {
			err = &fs.PathError{Op: "open", Path: real, Err: fmt.Errorf("path now leads to %s", at)}
		}
		return nil, errors.Join(err, f.Close())
	}
	return d, nil
}

// inOtherRoot reports whether a path through /proc/PID/root leads to the path at as that process sees it: the
// kernel names it without the prefix.
func inOtherRoot(path, at string) bool {
	return strings.HasPrefix(path, "/proc/") && strings.HasSuffix(path, "/root"+at)
}

// OpenPrivate opens a directory in d that only this process's user can change. Any other one is an
// [*OwnerError]. It follows no link.
func (d *Dir) OpenPrivate(name string) (*Dir, error) {
	f, err := os.OpenFile(d.Join(name), os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(d.name, name)
	st, err := f.Stat()
	if err == nil {
		err = ownAlone(path, st)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &Dir{f: f, name: path}, nil
}

// Open opens a directory in d, whoever owns it. It follows no link.
func (d *Dir) Open(name string) (*Dir, error) {
	f, err := openDir(d.f, name)
	if err != nil {
		return nil, err
	}
	return &Dir{f: f, name: filepath.Join(d.name, name)}, nil
}

// Name returns the path by which the directory was opened, for people.
func (d *Dir) Name() string { return d.name }

// Join returns the path of a name in the directory, for system calls and for packages that take paths.
func (d *Dir) Join(name ...string) string {
	return filepath.Join(append([]string{d.fdPath()}, name...)...)
}

// Explain replaces the directory's internal path in an error's text and hint with its name.
func (d *Dir) Explain(err error) error {
	if err == nil {
		return nil
	}
	if text := d.showName(err.Error()); text != err.Error() {
		err = &explained{error: err, text: text}
	}
	if advice := fail.AdviceOf(err); strings.Contains(advice.String(), d.fdPath()) {
		err = fail.Hint(err, advice.Reword(d.showName))
	}
	return err
}

type explained struct {
	error
	text string
}

func (e *explained) Error() string { return e.text }

func (e *explained) Unwrap() error { return e.error }

func (d *Dir) showName(text string) string {
	before, after, found := strings.Cut(text, d.fdPath())
	if !found {
		return text
	}
	// another descriptor's number begins with the same digits
	if after != "" && after[0] >= '0' && after[0] <= '9' {
		return before + d.fdPath() + d.showName(after)
	}
	return before + d.name + d.showName(after)
}

// File returns the open directory, for locks and syncs.
func (d *Dir) File() *os.File { return d.f }

// Give creates a directory in d, if needed, and sets its owner and mode. It must be empty, except for names
// that do not count: another user may have put another directory of root in its place.
func (d *Dir) Give(name string, uid, gid int, mode fs.FileMode, counts func(name string) bool) error {
	if err := os.Mkdir(d.Join(name), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	made, err := openDir(d.f, name)
	if err != nil {
		return err
	}
	defer func() { _ = made.Close() }()
	names, err := made.Readdirnames(MaxNames)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if slices.ContainsFunc(names, counts) {
		return fmt.Errorf("%s is not empty", filepath.Join(d.name, name))
	}
	return errors.Join(made.Chown(uid, gid), made.Chmod(mode), d.f.Sync())
}

// Foreign reports whether this process is root and the directory belongs to another user, who can exchange
// its entries.
func (d *Dir) Foreign() bool {
	st, err := d.f.Stat()
	if err != nil || os.Geteuid() != 0 {
		return false
	}
	uid, _ := ownerOf(st)
	return uid != 0
}

// Empty removes everything in the directory, the entry of the given name last.
func (d *Dir) Empty(last string) error {
	names, err := Names(d.fdPath())
	for _, name := range names {
		if name != last {
			err = errors.Join(err, os.RemoveAll(d.Join(name)))
		}
	}
	if err == nil && slices.Contains(names, last) {
		err = os.Remove(d.Join(last))
	}
	return err
}

// RemoveFrom is Empty, and then removes the directory from its parent, unless it is gone. Another user may
// have exchanged the directory of that name, so under the name only an empty one is removed.
func (d *Dir) RemoveFrom(parent *Dir, last string) error {
	err := d.Empty(last)
	if err == nil {
		err = syscall.Rmdir(parent.Join(filepath.Base(d.name)))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Close closes the directory. The paths are invalid then.
func (d *Dir) Close() error { return d.f.Close() }

// A LinkError is returned for a symbolic link with which another user could redirect this process.
type LinkError struct {
	Path, Target string
	UID          int
}

// Error names the link, its target and its owner.
func (e *LinkError) Error() string {
	return fmt.Sprintf("%s is a symbolic link to %s, owned by user %d", e.Path, e.Target, e.UID)
}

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
