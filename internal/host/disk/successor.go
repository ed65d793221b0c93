package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

const (
	successorMark   = ".new-"
	successorInside = "new-" // begins the name of a subdirectory of a mount point
	// successorLeaving ends that name while the content moves out. Otherwise the data in the mount point
	// could be the old or the new ones after a crash.
	successorLeaving = ".leaving"
)

// SuccessorPath returns where a directory that will replace dir is built, so that a rename puts it in place:
// beside dir, or inside it if it is a mount point. It creates nothing.
func SuccessorPath(dir, suffix string) (string, error) {
	if err := checkSuffix(dir, suffix); err != nil {
		return "", err
	}
	real, err := Resolve(dir)
	if err != nil {
		return "", err
	}
	d, err := Inspect(real)
	if d.Mount {
		return filepath.Join(real, successorInside+suffix), err
	}
	return real + successorMark + suffix, err
}

// Below returns the path of a directory relative to dataDir if it lies inside that, as etcd's WAL may; else
// "". Such a directory is renamed with the data directory.
func Below(dataDir, dir string) string {
	rel, inside := strings.CutPrefix(filepath.Clean(dir), filepath.Clean(dataDir)+"/")
	if !inside {
		return ""
	}
	return rel
}

// CheckReplaceable refuses a data directory of which a part is mounted or linked from elsewhere. Its
// successor would be on another disk, and the next boot would mount old data over the new ones. nested are
// further parts, as Below returns them.
func CheckReplaceable(dataDir string, nested ...string) error {
	parts := []string{"member", "member/snap", "member/wal"}
	for _, part := range nested {
		for ; part != "" && part != "."; part = filepath.Dir(part) {
			parts = append(parts, part)
		}
	}
	for _, part := range parts {
		path, what := filepath.Join(dataDir, part), "a mount point"
		if _, err := os.Readlink(path); err == nil {
			what = "a symbolic link"
		} else if d, _ := Inspect(path); !d.Mount { // a part that cannot be read is renamed like any other
			continue
		}
		return fail.Refused(fmt.Errorf("%s is %s, so a rename cannot replace the data directory", path, what),
			"stop etcd and make it a plain directory (check /etc/fstab); to use another disk, set etcd's "+
				"data-dir or wal-dir; then run the same command again")
	}
	return nil
}

// Succeed gives the directory at SuccessorPath the name of dir, durably. dir must be missing or empty, as
// SetAside leaves it. If there is no successor, an earlier call has done the work.
func Succeed(dir, suffix string) error {
	next, err := SuccessorPath(dir, suffix)
	if err != nil || !Exists(next) && !Exists(next+successorLeaving) {
		return err
	}
	e, err := openEntry(dir)
	if err != nil {
		return fmt.Errorf("replace %s: %w", dir, err)
	}
	defer e.close()
	if filepath.Base(next) != successorInside+suffix {
		// rename(2) replaces an empty directory, and no other.
		if err := unix.Rename(e.path(successorMark+suffix), e.path("")); err != nil {
			return fmt.Errorf("rename %s to %s: %w", next, e.shown(""), err)
		}
		return e.parent.File().Sync()
	}
	mount, err := rootdir.OpenDir(e.shown(""))
	if err != nil {
		return fmt.Errorf("replace %s: %w", dir, err)
	}
	defer func() { _ = mount.Close() }()
	if err := moveOut(mount, successorInside+suffix); err != nil {
		return fmt.Errorf("replace %s: %w", dir, mount.Explain(err))
	}
	return nil
}

// moveOut moves the content of a subdirectory into the directory itself, and removes the empty subdirectory.
func moveOut(into *rootdir.Dir, name string) error {
	leaving := name + successorLeaving
	if Exists(into.Join(leaving)) {
		name = leaving
	}
	from, err := into.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	names, err := rootdir.Names(from.Join())
	if err != nil {
		return from.Explain(err)
	}
	for _, n := range names {
		if Exists(into.Join(n)) {
			return fmt.Errorf("%s exists", filepath.Join(into.Name(), n))
		}
	}
	if err := errors.Join(unix.Rename(into.Join(name), into.Join(leaving)), into.File().Sync()); err != nil {
		return err
	}
	if err := moveAll(names, from, into); err != nil {
		return err
	}
	return errors.Join(into.File().Sync(), unix.Rmdir(into.Join(leaving)), into.File().Sync())
}

// Succeeded reports whether SetAside and Succeed have replaced dir, by what their names left behind.
func Succeeded(dir, suffix string) (bool, error) {
	next, err := SuccessorPath(dir, suffix)
	if err != nil || Exists(next) {
		return false, err
	}
	real, err := Resolve(dir)
	return Exists(real+asideMark+suffix) || Exists(filepath.Join(real, asideInside+suffix)), err
}

// Withdraw undoes Succeed: dir gets the name at SuccessorPath again. If that name is taken, there is nothing
// to undo.
func Withdraw(dir, suffix string) error {
	next, err := SuccessorPath(dir, suffix)
	if err != nil || Exists(next) {
		return err
	}
	if err := Succeed(dir, suffix); err != nil { // it may have been interrupted
		return err
	}
	e, err := openEntry(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !Exists(e.path("")) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("withdraw %s: %w", dir, err)
	}
	defer e.close()
	if filepath.Base(next) == successorInside+suffix {
		err = e.setAsideInside(successorInside + suffix)
	} else if err = os.Rename(e.path(""), e.path(successorMark+suffix)); err == nil {
		err = e.parent.File().Sync()
	}
	if err != nil {
		return fmt.Errorf("withdraw %s: %w", dir, e.parent.Explain(err))
	}
	return nil
}
