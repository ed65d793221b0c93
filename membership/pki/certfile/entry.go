package certfile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
)

// reached is called after every change on disk. Tests kill the process there.
var reached = func(string) {}

// resolvePath returns the file of the machine to which a path leads. It does not follow the links of a swap,
// and refuses a link with which another user could redirect a write.
func resolvePath(m *host.Machine, name string) (string, error) {
	at, rest := "/", strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		at, rest = path.Join(at, rest[0]), rest[1:]
		st, target, _ := m.Tree().Entry(at)
		if target == "" || len(rest) == 0 && isSwapLink(target) {
			continue
		}
		if uid := int(st.Sys().(*syscall.Stat_t).Uid); uid != 0 && uid != os.Geteuid() {
			return "", fail.Refused(&rootdir.LinkError{Path: at, Target: target, UID: uid},
				hint.F("if the link is intended: {chown -h root %s}", at))
		}
		if links++; links > 40 {
			return "", &fs.PathError{Op: "open", Path: name, Err: syscall.ELOOP}
		}
		if at = path.Dir(at); path.IsAbs(target) {
			at = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return at, nil
}

// sameFile reports whether two paths lead to the same name. Hard links are different names.
func sameFile(m *host.Machine, a, b string) bool {
	x, errX := resolvePath(m, a)
	y, errY := resolvePath(m, b)
	return a == b || errX == nil && errY == nil && x == y
}

// An entry is a name in an open directory, which another user may own.
type entry struct {
	dir  *rootdir.Dir
	name string
}

func (e entry) access() string { return e.dir.Join(e.name) }

// openEntry opens the directory of a path without links. With create, it creates missing directories.
func openEntry(m *host.Machine, resolved string, create bool) (entry, error) {
	dir, err := openDirectory(m, path.Dir(resolved), create)
	return entry{dir, path.Base(resolved)}, err
}

func openDirectory(m *host.Machine, resolved string, create bool) (*rootdir.Dir, error) {
	root, err := rootdir.Resolve(m.Path("/"))
	if err != nil {
		return nil, err
	}
	dir, err := rootdir.OpenDir(path.Join(root, resolved))
	if !create || !errors.Is(err, fs.ErrNotExist) || resolved == "/" {
		return dir, err
	}
	above, err := openEntry(m, resolved, true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = above.dir.Close() }()
	err = above.dir.Give(above.name, os.Geteuid(), os.Getegid(), 0o755, func(string) bool { return true })
	if err = errors.Join(err, above.dir.File().Sync()); err != nil {
		return nil, above.dir.Explain(err)
	}
	return above.dir.Open(above.name)
}

// openPrivate opens the entry as a directory that only this user can change.
func (e entry) openPrivate(create bool) (*rootdir.Dir, error) {
	if create {
		err := os.Mkdir(e.access(), 0o700)
		if err == nil {
			err = e.dir.File().Sync()
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, e.dir.Explain(err)
		}
	}
	dir, err := e.dir.OpenPrivate(e.name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		err = fail.Refused(err, "inspect "+e.access()+": it must be a directory that only root can change")
	}
	return dir, e.dir.Explain(err)
}

// A content is a file's data with everything that controls access to it. nil stands for a missing file.
type content struct {
	data       []byte
	uid, gid   int
	mode       fs.FileMode
	attributes map[string][]byte
}

func ownContent(data []byte, mode fs.FileMode) *content {
	return &content{data: data, uid: os.Geteuid(), gid: os.Getegid(), mode: mode}
}

// withData returns a file with the same access and other data.
func (c *content) withData(data []byte) *content {
	changed := *c
	changed.data = data
	return &changed
}

func (c *content) sameData(other *content) bool {
	return c == other || c != nil && other != nil && bytes.Equal(c.data, other.data)
}

// read follows no link, and returns nil for a missing file.
func (e entry) read() (*content, error) {
	f, err := rootdir.Open(e.access())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, e.dir.Explain(err)
	}
	defer func() { _ = f.Close() }()
	st, err := f.Stat()
	if err != nil {
		return nil, e.dir.Explain(err)
	}
	sys := st.Sys().(*syscall.Stat_t)
	c := &content{
		uid: int(sys.Uid), gid: int(sys.Gid), mode: st.Mode().Perm(), attributes: map[string][]byte{},
	}
	for _, name := range []string{selinuxLabel, "system.posix_acl_access"} {
		value := make([]byte, 4096)
		if n, err := unix.Fgetxattr(int(f.Fd()), name, value); err == nil {
			c.attributes[name] = value[:n]
		}
	}
	c.data, err = rootdir.ReadAll(f, rootdir.MaxPEM)
	return c, e.dir.Explain(err)
}

const selinuxLabel = "security.selinux"

// write replaces the file by one rename, or removes it for nil. Owner and mode are set before the data.
func (e entry) write(c *content) error {
	defer reached("wrote " + path.Join(path.Base(e.dir.Name()), e.name))
	if err := atomicfile.RemoveLeftovers(e.access()); err != nil {
		return e.dir.Explain(err)
	}
	if c == nil {
		if err := os.Remove(e.access()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return e.dir.Explain(err)
		}
		return e.dir.File().Sync()
	}
	return e.dir.Explain(atomicfile.WriteWith(e.access(), c.data, func(f *os.File) error {
		err := errors.Join(f.Chown(c.uid, c.gid), f.Chmod(c.mode))
		for name, value := range c.attributes {
			// A file system that is mounted with one label refuses to set any.
			bad := unix.Fsetxattr(int(f.Fd()), name, value, 0)
			if bad != nil && (name != selinuxLabel || !errors.Is(bad, unix.ENOTSUP)) {
				err = errors.Join(err, fmt.Errorf("set %s: %w", name, bad))
			}
		}
		reached("writing " + path.Join(path.Base(e.dir.Name()), e.name))
		return err
	}))
}

// pointTo replaces the entry with a symbolic link by one rename. The caller syncs the directory.
func (e entry) pointTo(target string) error {
	defer reached("linked " + e.name + " to " + target)
	next := e.dir.Join("." + e.name + ".tmp-0") // atomicfile.RemoveLeftovers knows this name
	_ = os.Remove(next)
	if err := os.Symlink(target, next); err != nil {
		return e.dir.Explain(err)
	}
	reached("linking " + e.name + " to " + target)
	return e.dir.Explain(os.Rename(next, e.access()))
}
