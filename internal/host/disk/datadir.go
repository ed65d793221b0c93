package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/rootdir"
)

// Dir is the state of a data directory, or of a WAL's.
type Dir struct {
	Path   string      `json:"path"`
	Exists bool        `json:"exists"`
	Empty  bool        `json:"empty"` // except for lost+found, successors, and what SetAside left
	Mode   fs.FileMode `json:"-"`
	UID    int         `json:"uid"`
	GID    int         `json:"gid"`
	Owner  string      `json:"owner,omitempty"` // user:group, by name if possible
	// Mount reports that the directory is a mount point, and so cannot be renamed.
	Mount bool `json:"mount,omitempty"`
}

// Inspect returns the state of a directory. That it does not exist is no error.
func Inspect(dir string) (Dir, error) {
	d := Dir{Path: dir}
	dir, err := FollowLinks(dir)
	if err != nil {
		return d, err
	}
	var st, above unix.Stat_t
	err = unix.Stat(dir, &st)
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENOTDIR):
		return d, nil
	case err == nil && st.Mode&unix.S_IFMT != unix.S_IFDIR:
		err = errors.New("not a directory")
	}
	if err != nil {
		return d, fmt.Errorf("inspect %s: %w", dir, err)
	}
	d.Exists, d.UID, d.GID, d.Mode = true, int(st.Uid), int(st.Gid), fs.FileMode(st.Mode&0o777)
	var known bool
	if d.Mount, known = platform.MountRoot(dir); !known {
		d.Mount = unix.Stat(filepath.Dir(dir), &above) == nil && above.Dev != st.Dev
	}
	d.Owner = OwnerName(d.UID, d.GID)
	names, err := content(dir)
	if err != nil {
		return d, fmt.Errorf("inspect %s: %w", dir, err)
	}
	d.Empty = len(names) == 0
	return d, nil
}

// OwnerName returns user:group.
func OwnerName(uid, gid int) string {
	u, g := strconv.Itoa(uid), strconv.Itoa(gid)
	if known, err := user.LookupId(u); err == nil {
		u = known.Username
	}
	if known, err := user.LookupGroupId(g); err == nil {
		g = known.Name
	}
	return u + ":" + g
}

// content returns the names in a directory that make it more than empty.
func content(dir string) ([]string, error) {
	all, err := rootdir.Names(dir)
	return slices.DeleteFunc(all, func(name string) bool { return !isData(name) }), err
}

func isData(name string) bool {
	return name != "lost+found" && !strings.HasPrefix(name, asideInside) &&
		!strings.HasPrefix(name, successorInside) && !strings.Contains(name, asideMark)
}

// FollowLinks returns where the links at the end of a path lead, also if the target does not exist.
func FollowLinks(dir string) (string, error) {
	dir = filepath.Clean(dir)
	for range 40 {
		target, err := os.Readlink(dir)
		if err != nil {
			return dir, nil //nolint:nilerr // not a link, or missing: the end of the chain
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(dir), target)
		}
		dir = filepath.Clean(target)
	}
	return "", fmt.Errorf("resolve %s: too many links", dir)
}

// Resolve returns a path without links. It refuses a link by which another user could make root change files
// or directories elsewhere.
func Resolve(path string) (string, error) {
	real, err := rootdir.Resolve(path)
	if link, ok := errors.AsType[*rootdir.LinkError](err); ok {
		return "", fail.Refused(fmt.Errorf("root does not follow a link that another user can change: %w",
			err),
			hint.F("{ls -l %s}; if the target is right, make root its owner: {chown -h root %[1]s}",
				link.Path))
	}
	return real, err
}

// MkdirAll is os.MkdirAll, durably: a file is lost with the name of its directory.
func MkdirAll(dir string, mode fs.FileMode) error {
	var missing []string
	for at := filepath.Clean(dir); ; at = filepath.Dir(at) {
		missing = append(missing, at) // and the first that exists: it may have been made before a crash
		if _, err := os.Stat(at); err == nil || at == filepath.Dir(at) {
			break
		}
	}
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	for _, made := range missing {
		if err := atomicfile.SyncDir(filepath.Dir(made)); err != nil {
			return fmt.Errorf("sync %s: %w", filepath.Dir(made), err)
		}
	}
	return nil
}

// Exists reports whether a path exists, be it a broken link.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Prepare creates an empty directory with mode 0700 for its owner. An existing one must be empty. Another
// user may control the parent directory and exchange the new one: so the parent is opened once, and only an
// empty directory changes its owner.
func Prepare(dir string, uid, gid int) error {
	d, err := Inspect(dir)
	if err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	if d.Exists && !d.Empty {
		return fmt.Errorf("prepare %s: the directory is not empty", dir)
	}
	real, err := Resolve(dir)
	if err != nil {
		return err
	}
	if err := MkdirAll(filepath.Dir(real), 0o755); err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	e, err := openEntry(real)
	if err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	defer e.close()
	if err := e.parent.Give(e.name, uid, gid, 0o700, isData); err != nil {
		return fmt.Errorf("prepare: %w", e.parent.Explain(err))
	}
	return nil
}
