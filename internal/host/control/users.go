package control

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path"
	"strconv"
	"strings"
	"syscall"

	"etcd-steward/internal/host"
)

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
