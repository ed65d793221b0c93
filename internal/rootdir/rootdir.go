// Package rootdir lets root work in directories of other users.
//
// The owner of a directory can put anything under any name there and exchange it at any moment: a FIFO that
// blocks a reader, a symbolic link to /etc/shadow, an endless file, another directory. So the functions here
// open first and check what they have opened, never the name. They follow no link at the end of a path, never
// block, and read a bounded amount.
package rootdir

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/input"
)

// MaxNames bounds how many entries of a directory are read. The largest directory read this way, a
// write-ahead log, has some dozens.
const MaxNames = 1 << 16

var (
	// ErrNotRegular is returned for a FIFO, a device, a socket, a directory and a symbolic link.
	ErrNotRegular = errors.New("not a regular file")
	// ErrTooLong is returned for a file or directory beyond its limit.
	ErrTooLong = input.ErrTooLarge
)

// Open opens a regular file for reading.
func Open(path string) (*os.File, error) { return OpenFile(path, os.O_RDONLY) }

// OpenFile opens an existing regular file with the flags of [os.OpenFile]. It creates nothing, and refuses
// O_TRUNC, which would take effect before the check.
func OpenFile(path string, flag int) (*os.File, error) {
	if flag&(os.O_CREATE|os.O_TRUNC) != 0 {
		return nil, &fs.PathError{Op: "open", Path: path, Err: syscall.EINVAL}
	}
	f, err := os.OpenFile(path, flag|syscall.O_NOFOLLOW|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	switch {
	// a link; a FIFO or socket; a directory
	case errors.Is(err, syscall.ELOOP), errors.Is(err, syscall.ENXIO), errors.Is(err, syscall.EISDIR):
		return nil, &fs.PathError{Op: "open", Path: path, Err: ErrNotRegular}
	case err != nil:
		return nil, err
	}
	return onlyRegular(f)
}

// onlyRegular closes an open file that is not a regular one.
func onlyRegular(f *os.File) (*os.File, error) {
	if err := Regular(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Regular returns [ErrNotRegular], with the file's name, unless f is a regular file.
func Regular(f *os.File) error {
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = &fs.PathError{Op: "open", Path: f.Name(), Err: ErrNotRegular}
	}
	return err
}

// ReadFile reads a regular file of at most limit bytes.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return ReadAll(f, limit)
}

// ReadAll reads the rest of an open file, which must not be longer than limit bytes.
func ReadAll(f *os.File, limit int64) ([]byte, error) { return input.ReadAll(f, limit) }

// Names returns the sorted names in a directory of at most MaxNames entries.
func Names(dir string) ([]string, error) {
	d, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = d.Close() }()
	names, err := d.Readdirnames(MaxNames + 1)
	switch {
	case errors.Is(err, io.EOF):
		return nil, nil
	case err != nil:
		return nil, err
	case len(names) > MaxNames:
		return nil, &fs.PathError{
			Op: "read", Path: dir,
			Err: fmt.Errorf("%w: more than %d entries", ErrTooLong, MaxNames),
		}
	}
	slices.Sort(names)
	return names, nil
}

// OwnerError is returned for a directory that another user owns or can write to.
type OwnerError struct {
	Path string
	UID  int
	Mode fs.FileMode
}

// Error names the directory and who can change it.
func (e *OwnerError) Error() string {
	if e.UID != os.Geteuid() {
		return fmt.Sprintf("%s belongs to user %d, not to user %d", e.Path, e.UID, os.Geteuid())
	}
	return fmt.Sprintf("%s can be changed by other users (mode %04o)", e.Path, e.Mode.Perm())
}

// openPrivate opens a directory that only this process's user can change. Any other one is an [*OwnerError].
// It follows no link at the end of the path; the caller judges the directories above.
func openPrivate(dir string) (*os.Root, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	if err := checkPrivate(root, dir); err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return root, nil
}

func checkPrivate(root *os.Root, dir string) error {
	opened, err := root.Stat(".")
	if err != nil {
		return err
	}
	// os.OpenRoot follows a link, so the name itself must be the directory that was opened.
	named, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if !os.SameFile(opened, named) {
		return &fs.PathError{Op: "open", Path: dir, Err: errors.New("a symbolic link, not a directory")}
	}
	return ownAlone(dir, opened)
}

// ownAlone returns an [*OwnerError] for a directory that other users can change.
func ownAlone(path string, st fs.FileInfo) error {
	if uid, _ := ownerOf(st); uid != os.Geteuid() || st.Mode().Perm()&0o022 != 0 {
		return &OwnerError{Path: path, UID: uid, Mode: st.Mode()}
	}
	return nil
}

func ownerOf(st fs.FileInfo) (uid, gid int) {
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		return int(sys.Uid), int(sys.Gid)
	}
	return -1, -1
}

// openDir opens a directory relative to another one, and no link.
func openDir(parent *os.File, name string) (*os.File, error) {
	fd, err := unix.Openat(int(parent.Fd()), name,
		unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// OpenNamed opens a regular file that a person or a configuration names, such as a certificate. Unlike [Open]
// it follows links; it waits only for a file lease, and for at most [leaseWait].
func OpenNamed(path string) (*os.File, error) {
	// Opening a device can have an effect, so it is not even opened.
	if st, err := os.Stat(path); err == nil && !st.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "open", Path: path, Err: ErrNotRegular}
	}
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
		if err == nil {
			return onlyRegular(f)
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) || time.Since(began) > leaseWait {
			return nil, err
		}
	}
}

// leaseWait is far longer than steward holds the lease of a certificate that it replaces.
const leaseWait = 3 * time.Second

// ReadNamed reads a regular file of at most limit bytes that a person or a configuration names.
func ReadNamed(path string, limit int64) ([]byte, error) {
	f, err := OpenNamed(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return ReadAll(f, limit)
}

// MaxPEM bounds a file with certificates or a key.
const MaxPEM = 1 << 20

// KeyPair is [tls.LoadX509KeyPair] for files in another user's directory, such as etcd's certificates.
func KeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadNamed(certFile, MaxPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadNamed(keyFile, MaxPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
