package restore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/rootdir"
)

// A place is where a directory is built, on the file system where one rename gives it its final name.
//
// The parent may belong to another user, such as etcd's, who can rename and exchange everything there at any
// moment. So the parent and the working directory are opened once, and every path begins at one of them.
type place struct {
	asked string // the requested path, which may lead through links
	final string // without links
	work  string // the working directory, for people
	id    string // of the restore
	name  string // of the built directory in the working directory
	// inside means that a file system is mounted at final, so no rename can replace it. Then the working
	// directory is inside it, and the only entry of the built directory is renamed: member/ of a data
	// directory, the only file of a write-ahead log.
	inside bool

	around *rootdir.Dir // holds the working directory, and gets the result
	dir    *rootdir.Dir // the working directory
	owned  *plaintext.Owned
}

// newPlace decides where the restore with the given ID builds path, under a name in the working directory.
// path may be missing, an empty directory, a link to one, or a mount point.
func newPlace(path, id, name string) (p place, err error) {
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		if _, err := os.Readlink(path); err == nil {
			return p, fail.Refused(fmt.Errorf("%s is a link to a missing directory", path),
				"point the link to an existing, empty directory, or remove it")
		}
	}
	if p.asked, err = filepath.Abs(path); err != nil {
		return p, err
	}
	if p.final, err = rootdir.Resolve(path); err != nil {
		return p, refuseLink(path, err)
	}
	parent := filepath.Dir(p.final)
	above, err := os.Stat(parent)
	if err != nil {
		return p, fail.Refused(fmt.Errorf("the parent of %s: %w", path, err),
			hint.F("create it, on the disk that etcd is to use: {mkdir -p %s}", parent))
	}
	st, err := os.Lstat(p.final)
	switch {
	case errors.Is(err, os.ErrNotExist):
	case err != nil:
		return p, fail.Refused(fmt.Errorf("inspect %s: %w", path, err),
			"choose a directory that this user can read and write")
	case !st.IsDir():
		return p, fail.Refused(fmt.Errorf("%s is not a directory", path),
			"choose a path that does not exist, or an empty directory")
	default:
		p.inside = device(st) != device(above) || mountRoot(p.final)
	}
	p.id, p.name = id, name
	p.work = filepath.Join(p.parentOf(), p.scratchName(id))
	return p, nil
}

// refuseLink explains why a path cannot be followed, for one if another user could have redirected it.
func refuseLink(path string, err error) error {
	var link *rootdir.LinkError
	if !errors.As(err, &link) {
		return fail.Refused(fmt.Errorf("inspect %s: %w", path, err), "choose a path that this user can read")
	}
	return fail.Refused(fmt.Errorf("refusing to follow a link that another user can change: %w", err),
		hint.F("{ls -l %s}; if the target is right, pass it instead of the link", link.Path))
}

func device(st os.FileInfo) uint64 {
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		return uint64(sys.Dev) //nolint:unconvert // not uint64 on every platform
	}
	return 0
}

// parentOf returns the directory that has the working directory, on the file system of the place.
func (p *place) parentOf() string {
	if p.inside {
		return p.final
	}
	return filepath.Dir(p.final)
}

// open opens the parent directory. Until close, it cannot be exchanged.
func (p *place) open() (err error) {
	p.around, err = rootdir.OpenDir(p.parentOf())
	return err
}

func (p *place) built() string { return p.dir.Join(p.name) }

// makeWorkDir creates the working directory and locks it.
func (p *place) makeWorkDir() error {
	name := p.scratchName(p.id)
	if err := os.Mkdir(p.around.Join(name), 0o700); err != nil {
		return err
	}
	s, err := p.openScratch(name, p.id)
	if err != nil {
		return err
	}
	p.dir, p.owned = s.dir, plaintext.Own(s.erase)
	return s.markOwn()
}

// removeWorkDir removes the working directory and releases the lock.
func (p *place) removeWorkDir() (err error) {
	if p.dir != nil {
		err = errors.Join(p.owned.Release(), p.dir.Close())
		p.dir = nil
	}
	return errors.Join(err, p.close())
}

func (p *place) close() error {
	if p.around == nil {
		return nil
	}
	err := p.around.Close()
	p.around = nil
	return err
}

// A move renames something finished to its final name.
type move struct{ from, to string }

// finalMove returns the rename that finishes the place.
func (p *place) finalMove() (move, error) {
	if !p.inside {
		return move{p.built(), p.around.Join(filepath.Base(p.final))}, nil
	}
	entries, err := os.ReadDir(p.built())
	if err != nil {
		return move{}, err
	}
	if len(entries) != 1 {
		return move{}, fmt.Errorf("%s has %d entries, want one", p.built(), len(entries))
	}
	name := entries[0].Name()
	return move{filepath.Join(p.built(), name), p.around.Join(name)}, nil
}

// rename is durable after syncMove. It replaces an empty directory of that name, and fails for anything else.
func (m move) rename() error {
	st, err := os.Lstat(m.to)
	if err == nil && !st.IsDir() {
		return fmt.Errorf("%s exists now", m.to)
	}
	// The system call replaces an empty directory and fails for any other; os.Rename would refuse both.
	if err := unix.Rename(m.from, m.to); err != nil {
		return &os.LinkError{Op: "rename", Old: m.from, New: m.to, Err: err}
	}
	return nil
}

func (m move) revert() error { return move{m.to, m.from}.rename() }

// syncMove makes the rename durable. After an error the rename stays.
func (p *place) syncMove() error {
	return errors.Join(p.around.File().Sync(), p.dir.File().Sync())
}

// refuseReadOnly refuses a place in which this process cannot create its working directory.
func (p *place) refuseReadOnly() error {
	dir := p.parentOf()
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		return fail.Refused(fmt.Errorf("write to %s: %w", dir, err),
			"run this as root, or as the owner of "+dir)
	}
	return nil
}
