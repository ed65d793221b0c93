package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/rootdir"
)

const (
	asideMark = ".bak-"
	// asideInside begins the name of a subdirectory of a mount point, and asidePart ends it until it is
	// complete.
	asideInside = "bak-"
	asidePart   = ".part"
)

// AsideSuffix returns a suffix for SetAside: the time in UTC.
func AsideSuffix(now time.Time) string { return now.UTC().Format("20060102T150405Z") }

// An entry is a name in an open directory. Etcd's user may own the directory and can exchange every path to
// it, but not the open directory.
type entry struct {
	parent *rootdir.Dir
	name   string
}

// openEntry follows the links of dir and opens its parent. The error of a missing parent is fs.ErrNotExist.
func openEntry(dir string) (entry, error) {
	real, err := Resolve(dir)
	if err != nil {
		return entry{}, err
	}
	parent, err := rootdir.OpenDir(filepath.Dir(real))
	return entry{parent, filepath.Base(real)}, err
}

func (e entry) close() { _ = e.parent.Close() }

// path returns the entry's path with a suffix.
func (e entry) path(suffix string) string { return e.parent.Join(e.name + suffix) }

// shown is path for messages.
func (e entry) shown(suffix string) string { return filepath.Join(e.parent.Name(), e.name+suffix) }

// AsideCommands returns what a person types to do the same as SetAside, with links already followed.
func (d Dir) AsideCommands(suffix string) [][]string {
	if !d.Mount {
		return [][]string{{"mv", d.Path, d.Path + asideMark + suffix}}
	}
	to := filepath.Join(d.Path, asideInside+suffix)
	return [][]string{{"mkdir", to}, {
		"find", d.Path, "-mindepth", "1", "-maxdepth", "1", "!", "-name", asideInside + "*",
		"!", "-name", "lost+found", "-exec", "mv", "-t", to, "{}", "+",
	}}
}

// IsAside reports whether a name in a mount point is that of data which was set aside.
func IsAside(name string) bool {
	return strings.HasPrefix(name, asideInside) && !strings.HasSuffix(name, asidePart)
}

// ownName matches the names that SetAside makes with an AsideSuffix, and those of steward's working
// directories.
var ownName = regexp.MustCompile(`(^|\.)bak-\d{8}T\d{6}Z|\.steward-`)

// IsNamedBySteward reports whether steward has made a directory. A person's etcd.bak-monday does not count.
func IsNamedBySteward(name string) bool { return ownName.MatchString(name) }

func checkSuffix(dir, suffix string) error {
	if suffix == "" || strings.ContainsAny(suffix, "/\x00") {
		return fmt.Errorf("set %s aside: invalid suffix %q", dir, suffix)
	}
	return nil
}

// A Reason is why a data directory may be set aside. A higher revision elsewhere is none.
type Reason string

// The reasons.
const (
	Unused    Reason = "unused"    // it is empty, or has only start-up objects
	Damaged   Reason = "damaged"   // what can be read of it was compared with the data that takes its place
	Contained Reason = "contained" // that data provably has its writes
	Accepted  Reason = "accepted"  // a person has accepted the loss
)

// SetAside renames dir to dir + ".bak-" + suffix, durably, and returns the new name. A mount point cannot be
// renamed: its content moves into its subdirectory "bak-" + suffix. If that name exists, an earlier call has
// done the work: dir stays as it is, and moved is false. The same holds if dir is missing or empty; then
// aside is "".
func SetAside(dir, suffix string, why Reason) (aside string, moved bool, err error) {
	if why == "" {
		return "", false, fmt.Errorf("%s may have writes that exist nowhere else, and was left as it is", dir)
	}
	if err := checkSuffix(dir, suffix); err != nil {
		return "", false, err
	}
	e, err := openEntry(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return "", false, nil
	}
	if err != nil {
		return "", false, fmt.Errorf("set aside: %w", err)
	}
	defer e.close()
	if aside, moved, err = e.setAside(suffix); err != nil {
		err = fmt.Errorf("set %s aside: %w", dir, e.parent.Explain(err))
	}
	return aside, moved, err
}

func (e entry) setAside(suffix string) (aside string, moved bool, err error) {
	inside := asideInside + suffix
	if Exists(e.path(asideMark + suffix)) {
		return e.shown(asideMark + suffix), false, e.parent.File().Sync()
	}
	aside = filepath.Join(e.shown(""), inside)
	if Exists(filepath.Join(e.path(""), inside)) {
		return aside, false, nil
	}
	d, err := Inspect(e.path(""))
	half := Exists(filepath.Join(e.path(""), inside+asidePart))
	switch {
	case err != nil:
		return "", false, err
	case !d.Exists || d.Empty && !half:
		return "", false, nil
	case half:
		return aside, true, e.setAsideInside(inside)
	}
	err = os.Rename(e.path(""), e.path(asideMark+suffix))
	if errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.EXDEV) {
		return aside, true, e.setAsideInside(inside)
	}
	if err != nil {
		return "", false, err
	}
	return e.shown(asideMark + suffix), true, e.parent.File().Sync()
}

// setAsideInside moves the content of a mount point into a subdirectory, which gets its final name last.
func (e entry) setAsideInside(inside string) error {
	dir, err := rootdir.OpenDir(e.shown(""))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	if err := os.Mkdir(dir.Join(inside+asidePart), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return dir.Explain(err)
	}
	part, err := dir.OpenPrivate(inside + asidePart)
	if err != nil {
		return dir.Explain(err)
	}
	defer func() { _ = part.Close() }()
	names, err := content(dir.Join())
	if err != nil {
		return dir.Explain(err)
	}
	if err := moveAll(names, dir, part); err != nil {
		return err
	}
	if err := errors.Join(part.File().Sync(), dir.File().Sync()); err != nil {
		return err
	}
	return dir.Explain(errors.Join(os.Rename(dir.Join(inside+asidePart), dir.Join(inside)),
		dir.File().Sync()))
}

func moveAll(names []string, from, to *rootdir.Dir) error {
	for _, name := range names {
		if err := os.Rename(from.Join(name), to.Join(name)); err != nil {
			return to.Explain(from.Explain(err))
		}
	}
	return nil
}

// BringBack undoes SetAside. It overwrites nothing: a dir that is not empty is an error. If nothing was set
// aside, it does nothing.
func BringBack(dir, suffix string) error {
	if err := checkSuffix(dir, suffix); err != nil {
		return err
	}
	e, err := openEntry(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("bring back: %w", err)
	}
	defer e.close()
	if Exists(e.path(asideMark + suffix)) {
		// rename(2) replaces an empty directory, and no other.
		if err := unix.Rename(e.path(asideMark+suffix), e.path("")); err != nil {
			return fmt.Errorf("bring %s back to %s: %w", e.shown(asideMark+suffix), e.shown(""), err)
		}
		return e.parent.File().Sync()
	}
	if !Exists(e.path("")) {
		return nil
	}
	into, err := rootdir.OpenDir(e.shown(""))
	if err != nil {
		return fmt.Errorf("bring back: %w", err)
	}
	defer func() { _ = into.Close() }()
	for _, from := range []string{asideInside + suffix, asideInside + suffix + asidePart} {
		if err := bringBackFrom(into, from); err != nil {
			return fmt.Errorf("bring back %s: %w", filepath.Join(dir, from), into.Explain(err))
		}
	}
	return nil
}

// bringBackFrom moves the content of a subdirectory into the directory itself.
func bringBackFrom(into *rootdir.Dir, name string) error {
	from, err := into.OpenPrivate(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	names, err := rootdir.Names(from.Join())
	if err != nil {
		return from.Explain(err)
	}
	for _, name := range names {
		if Exists(into.Join(name)) {
			return fmt.Errorf("%s exists again", filepath.Join(into.Name(), name))
		}
	}
	if err := moveAll(names, from, into); err != nil {
		return err
	}
	return errors.Join(into.File().Sync(), unix.Rmdir(into.Join(name)))
}
