package setup

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
)

// CheckShare refuses a store's directory on a file system that lacks what the store needs, as NFS and SMB
// can. Unless readOnly is set, it tries that with a temporary file. It must run as root, and leaves other
// problems, such as a full disk, to the test of the store.
func CheckShare(dir string, readOnly bool) error {
	root, err := os.OpenRoot(dir)
	for errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		root, err = os.OpenRoot(dir)
	}
	if err != nil {
		return refuseSquashed(dir, err)
	}
	defer func() { _ = root.Close() }()
	if readOnly {
		return nil
	}
	name := ".steward-setup-" + rand.Text()
	f, err := root.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return refuseSquashed(dir, err)
	}
	defer func() { _, _, _ = f.Close(), root.Remove(name), root.Remove(name+".link") }()
	lacks := func(what string, err error) error {
		return fail.Refused(fmt.Errorf("the file system of %s has no %s: %w", dir, what, err),
			hint.F("use another file system, or S3; see which one it is: {findmnt -T %s}", dir))
	}
	if err := root.Link(name, name+".link"); err != nil && !errors.Is(err, syscall.ENOSPC) {
		return lacks("hard links", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return lacks("locks", err)
	}
	return refuseSquashed(dir, f.Chown(1, -1)) // any other owner: the daemon's user may not exist yet
}

// refuseSquashed returns a refusal if root was denied access, and otherwise nil.
func refuseSquashed(dir string, err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return fail.Refused(fmt.Errorf("root has no privileges in %s, so it could not restore from there: %w", dir, err),
		hint.F("on NFS, export it with no_root_squash; see where it comes from: {findmnt -T %s}", dir))
}

// mountOf returns the type and the options of the file system that holds a path.
func (m Machine) mountOf(name string) (kind string, options []string) {
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		name = resolved
	}
	table, _ := os.ReadFile(m.realPath("/proc/self/mounts")) // without it, every directory counts as local
	longest := 0
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if len(f) < 4 {
			continue
		}
		at := strings.TrimSuffix(strings.ReplaceAll(f[1], `\040`, " "), "/") + "/"
		if strings.HasPrefix(name+"/", at) && len(at) >= longest {
			longest, kind, options = len(at), f[2], strings.Split(f[3], ",")
		}
	}
	return kind, options
}

// LocksLocally reports whether a directory is mounted so that other machines do not see its locks.
func (m Machine) LocksLocally(dir string) bool {
	_, options := m.mountOf(dir)
	return slices.ContainsFunc(options, func(o string) bool {
		return o == "nolock" || o == "local_lock=all" || o == "local_lock=flock" || o == "nobrl"
	})
}

// refuseOwner returns the error for a store's directory with the files of another user. If that can be the
// daemon of another master, chown would lock it out.
func (m Machine) refuseOwner(dir string, st fs.FileInfo, names []string) error {
	kind, _ := m.mountOf(dir)
	shared := strings.HasPrefix(kind, "nfs") || slices.ContainsFunc(names, func(cluster string) bool {
		found, _ := rootdir.Names(m.realPath(filepath.Join(dir, cluster, "coordination")))
		return slices.Contains(found, "roster.json") || slices.Contains(found, "daemons")
	})
	owner, ok := st.Sys().(*syscall.Stat_t)
	if !ok || owner.Uid == 0 || !shared {
		return fail.Refused(fmt.Errorf("%s is not empty and does not belong to the user %s", dir, User),
			hint.F("name a new directory; or, if it holds only steward's backups: {chown -R steward:steward %s}", dir))
	}
	change := hint.F("{systemctl stop stewardd} && {usermod -u %d steward}", owner.Uid)
	if _, err := os.Stat(m.realPath(stateDir)); err == nil {
		change = hint.F("%s && {chown -R steward %s}", change, stateDir)
	}
	return fail.Refused(fmt.Errorf("%s belongs to UID %d, which is not the user %s here", dir, owner.Uid, User),
		hint.F("all masters that share it need the same UID (docs/reference/setup.md); if that one is free here: %s", change))
}

// localBackups is the directory for backups on the machine's own disk.
const localBackups = "/var/backups"

// CreateLocal creates the directory of a store directly below /var/backups, and reports whether it did. Any
// other missing directory may be on a disk that is not mounted, and so may one that /etc/fstab mentions.
func CreateLocal(url string) bool {
	dir := filepath.Clean(store.Directory(url))
	fstab, _ := os.ReadFile("/etc/fstab")
	if filepath.Dir(dir) != localBackups || bytes.Contains(fstab, []byte(localBackups)) {
		return false
	}
	return os.MkdirAll(localBackups, 0o755) == nil && os.Mkdir(dir, 0o700) == nil
}
