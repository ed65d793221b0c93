package control

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

// An Owner is a user with a group.
type Owner struct{ UID, GID int }

func (o Owner) String() string { return disk.OwnerName(o.UID, o.GID) }

// DataOwner returns the user who must own the data of an etcd. It returns false if any owner will do, as for
// root, or if the settings do not tell, as for a container.
func DataOwner(m *host.Machine, e *host.Workload) (Owner, bool) {
	if e.Kind != host.Unit || e.Container || e.User == "" {
		return Owner{}, false
	}
	uid, gid, err := RunsAs(m, e)
	return Owner{uid, gid}, err == nil && uid != 0
}

// WrongOwner returns a file of an etcd's data that belongs to another user, and that etcd cannot write; "" if
// there is none.
func WrongOwner(m *host.Machine, e *host.Workload) (file string) {
	owner, isKnown := DataOwner(m, e)
	if !isKnown {
		return ""
	}
	// The check of the data reports the errors.
	_ = walkData(m, e, func(f *os.File, name string, info fs.FileInfo) error {
		if !owner.owns(info) && !permits(info, owner.UID, owner.GID, 0o6) {
			file = name
		}
		return nil
	})
	return file
}

func (o Owner) owns(info fs.FileInfo) bool { return int(info.Sys().(*syscall.Stat_t).Uid) == o.UID }

// GiveData makes etcd's user the owner of its data. It follows no link inside the data. It changes nothing if
// a file has a second name, which may be anywhere on the disk.
func GiveData(m *host.Machine, e *host.Workload) error {
	owner, isKnown := DataOwner(m, e)
	if !isKnown {
		return fmt.Errorf("cannot determine the user of %s", e.Label())
	}
	check := func(_ *os.File, name string, info fs.FileInfo) error {
		if info.IsDir() || owner.owns(info) || info.Sys().(*syscall.Stat_t).Nlink == 1 {
			return nil
		}
		return fail.Refused(fmt.Errorf("%s has a second name, so its owner was not changed", name),
			"replace it with a copy, and repeat the command")
	}
	err := walkData(m, e, check)
	if err != nil {
		return err
	}
	return walkData(m, e, func(f *os.File, name string, info fs.FileInfo) error {
		err := check(f, name, info) // a name can have been added since
		if err != nil || owner.owns(info) {
			return err
		}
		return f.Chown(owner.UID, owner.GID)
	})
}

// A visitor gets an open directory or regular file.
type visitor func(f *os.File, name string, info fs.FileInfo) error

// walkData visits what etcd writes: the data directory, its member, and the directory of the log. Each
// directory follows its content, so that its new owner cannot change it during the walk.
func walkData(m *host.Machine, e *host.Workload, visit visitor) error {
	data, err := e.DataDir()
	if err != nil {
		return err
	}
	wal, err := e.WALDir()
	if err == nil && wal != "" {
		err = walkFrom(m.Path(wal), nil, visit)
	}
	if err != nil {
		return err
	}
	return walkFrom(m.Path(data), []string{"member"}, visit)
}

func walkFrom(dir string, only []string, visit visitor) error {
	real, err := rootdir.Resolve(dir)
	if err != nil {
		return err
	}
	d, err := rootdir.OpenDir(real)
	if err != nil {
		return err
	}
	return walk(d, only, dataDepth, visit)
}

// dataDepth is how many levels of directories etcd makes below its own.
const dataDepth = 2

// walk closes d. With nil for only, it visits all entries.
func walk(d *rootdir.Dir, only []string, depth int, visit visitor) (err error) {
	defer func() { err = errors.Join(err, d.Close()) }()
	names := only
	if names == nil {
		names, err = rootdir.Names(d.Join("."))
	}
	if err != nil {
		return d.Explain(err)
	}
	for _, name := range names {
		err = walkEntry(d, name, depth, visit)
		if err != nil {
			return d.Explain(err)
		}
	}
	return visitOpen(d.File(), d.Name(), visit)
}

func walkEntry(d *rootdir.Dir, name string, depth int, visit visitor) error {
	info, err := os.Lstat(d.Join(name))
	switch {
	case err != nil:
		return err
	case info.IsDir() && depth > 0:
		inner, err := d.Open(name)
		if err != nil {
			return err
		}
		return walk(inner, nil, depth-1, visit)
	case !info.Mode().IsRegular():
		return nil
	}
	f, err := os.OpenFile(d.Join(name), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return errors.Join(visitOpen(f, filepath.Join(d.Name(), name), visit), f.Close())
}

// visitOpen judges by the open file, since its name can lead to another one by now.
func visitOpen(f *os.File, name string, visit visitor) error {
	info, err := f.Stat()
	if err != nil || (!info.IsDir() && !info.Mode().IsRegular()) {
		return err
	}
	return visit(f, name, info)
}
