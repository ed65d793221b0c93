package control

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path"
	"path/filepath"
	"strconv"
	"strings"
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

// RunsAs returns the user and group of a workload. A static pod, and a unit without User=, runs as root.
func RunsAs(m *host.Machine, w *host.Workload) (uid, gid int, err error) {
	if w.User == "" || w.Kind == host.StaticPod {
		return os.Getuid(), os.Getgid(), nil
	}
	uid, gid, ok := findUser(m, w.User)
	if !ok {
		if uid, gid, err = lookupUser(w.User); err != nil {
			return 0, 0, fmt.Errorf("%s runs as user %s: %w", w.Label(), w.User, err)
		}
	}
	if w.Group == "" {
		return uid, gid, nil
	}
	if gid, ok = findGroup(m, w.Group); !ok {
		return 0, 0, fmt.Errorf("%s runs as group %s, which does not exist", w.Label(), w.Group)
	}
	return uid, gid, nil
}

// findUser returns a user in the machine's /etc/passwd, with the user's group.
func findUser(m *host.Machine, name string) (uid, gid int, ok bool) {
	f := findLine(m, "/etc/passwd", name)
	if len(f) < 4 {
		return 0, 0, false
	}
	uid, errU := strconv.Atoi(f[2])
	gid, errG := strconv.Atoi(f[3])
	return uid, gid, errU == nil && errG == nil
}

// findLine returns the fields of a name's line in /etc/passwd or /etc/group.
func findLine(m *host.Machine, file, name string) []string {
	text, _ := m.Tree().Read(file)
	for line := range strings.Lines(string(text)) {
		if f := strings.Split(line, ":"); f[0] == name {
			return f
		}
	}
	return nil
}

// lookupUser also finds users of other databases than /etc/passwd, and numbers.
func lookupUser(name string) (uid, gid int, err error) {
	u, err := user.Lookup(name)
	if err != nil {
		if u, err = user.LookupId(name); err != nil {
			return 0, 0, errors.New("no such user")
		}
	}
	if uid, err = strconv.Atoi(u.Uid); err != nil {
		return 0, 0, err
	}
	gid, err = strconv.Atoi(u.Gid)
	return uid, gid, err
}

// findGroup returns a group by its name or number.
func findGroup(m *host.Machine, name string) (gid int, ok bool) {
	if f := findLine(m, "/etc/group", name); len(f) > 2 {
		name = f[2]
	} else if g, err := user.LookupGroup(name); err == nil {
		name = g.Gid
	}
	gid, err := strconv.Atoi(name)
	return gid, err == nil
}

// Unreadable returns the first of the files that a user cannot read, judged by their modes, or "". A file
// that does not exist yet counts as readable.
func Unreadable(m *host.Machine, uid, gid int, files ...string) string {
	for _, file := range files {
		if len(Obstacles(m, uid, gid, file)) > 0 {
			return file
		}
	}
	return ""
}

// Obstacles returns which of a file and its directory keep a user from reading it.
func Obstacles(m *host.Machine, uid, gid int, file string) (all []string) {
	for name, want := range map[string]fs.FileMode{file: 0o4, path.Dir(file): 0o1} {
		if st, err := m.Tree().Stat(name); file != "" && err == nil && !permits(st, uid, gid, want) {
			all = append(all, name)
		}
	}
	return all
}

// permits reports whether a file's mode grants a user all permissions in want (4 read, 2 write, 1 enter).
func permits(st fs.FileInfo, uid, gid int, want fs.FileMode) bool {
	sys, ok := st.Sys().(*syscall.Stat_t)
	switch mode := st.Mode().Perm(); {
	case !ok:
		return false
	case uid == 0:
		return true
	case int(sys.Uid) == uid:
		return mode>>6&want == want
	case int(sys.Gid) == gid:
		return mode>>3&want == want
	default:
		return mode&want == want
	}
}
