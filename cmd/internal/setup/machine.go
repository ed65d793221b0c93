package setup

import (
	"bytes"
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
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// An Action is what happens to a file.
type Action string

// The actions. A file that is replaced or set aside stays under another name.
const (
	Create   Action = "create"
	Replace  Action = "replace"
	Repair   Action = "set owner and mode of"
	SetAside Action = "set aside"
)

// A Change makes a file of the machine what it should be.
type Change struct {
	File   `json:"-"`
	Action Action `json:"action"`
	Name   string `json:"path"`
	Kept   string `json:"kept_as,omitempty"`
}

// Machine is the file system below a root directory. Its time names the files that are kept.
type Machine struct {
	Root string
	Now  time.Time
}

const maxFile = 1 << 20

func (m Machine) realPath(name string) string { return filepath.Join(m.Root, name) }

// Config returns the text of the configuration; nil without one.
func (m Machine) Config() ([]byte, error) {
	text, err := rootdir.ReadNamed(m.realPath(config.DefaultPath), maxFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

// StoredKeys returns the daemon's S3 keys; none unless it has both.
func (m Machine) StoredKeys() config.S3Keys {
	read := func(name string) string {
		text, _ := rootdir.ReadNamed(m.realPath(path.Join(credentialsDir, name)), maxFile)
		return strings.TrimSpace(string(text))
	}
	if k := (config.S3Keys{ID: read(accessKeyName), Secret: read(secretKeyName)}); k.ID != "" && k.Secret != "" {
		return k
	}
	return config.S3Keys{}
}

// EarlierKey returns a copy of root's own signing key for a daemon that has none. The backups that root took
// before the setup thus stay trusted.
func (m Machine) EarlierKey(name string) []File {
	if _, err := os.Lstat(m.realPath(SigningKey)); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	name, err := rootdir.TrustedFile(m.realPath(name))
	if err != nil {
		return nil
	}
	text, err := rootdir.ReadNamed(name, maxFile)
	if err != nil {
		return nil
	}
	return []File{{Path: SigningKey, Mode: 0o600, Owner: User, Group: User, Content: text, Secret: true}}
}

// Compare returns the changes that give the machine these files.
func (m Machine) Compare(files []File) (changes []Change, err error) {
	for _, f := range files {
		action, err := m.compareFile(f)
		if err != nil {
			return nil, err
		}
		if action != "" {
			changes = append(changes, m.newChange(f, action))
		}
	}
	return changes, nil
}

func (m Machine) newChange(f File, action Action) Change {
	c := Change{File: f, Action: action, Name: f.Path}
	if action != Replace && action != SetAside {
		return c
	}
	base := f.Path + ".before-" + m.Now.UTC().Format("20060102T150405Z")
	c.Kept = base
	for i := 2; ; i++ {
		if _, err := os.Lstat(m.realPath(c.Kept)); err != nil {
			return c
		}
		c.Kept = base + "-" + strconv.Itoa(i)
	}
}

func (m Machine) compareFile(f File) (Action, error) {
	name, stat := m.realPath(f.Path), os.Stat
	if f.Mode.Type() == fs.ModeSymlink {
		stat = os.Lstat
	}
	st, err := stat(name)
	wanted := f.Content != nil || f.Mode.IsDir()
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && wanted:
		return Create, nil
	case missing:
		return "", nil
	case err != nil:
		return "", err
	case !wanted:
		return SetAside, nil
	case f.Mode.IsDir():
		return m.compareDirectory(f, st)
	case f.Mode.Type() == fs.ModeSymlink:
		if target, _ := os.Readlink(name); target == string(f.Content) {
			return "", nil
		}
		return Replace, nil
	}
	text, err := rootdir.ReadNamed(name, maxFile)
	switch {
	case err != nil:
		return "", err
	case !bytes.Equal(text, f.Content):
		return Replace, nil
	case st.Mode().Perm() != f.Mode || !hasOwner(st, f):
		return Repair, nil
	}
	return "", nil
}

// compareDirectory refuses to give the daemon a directory with files of others, such as /var/backups itself.
func (m Machine) compareDirectory(f File, st fs.FileInfo) (Action, error) {
	ours := f.Path == configDir || f.Path == credentialsDir || f.Path == stateDir
	switch {
	case !st.IsDir():
		return "", fail.New(fail.Usage, fmt.Errorf("%s is not a directory", f.Path), "")
	case hasOwner(st, f) && (!ours || st.Mode().Perm() == f.Mode.Perm()):
		return "", nil
	case ours:
		return Repair, nil
	}
	names, err := rootdir.Names(m.realPath(f.Path))
	if err == nil && len(names) > 0 {
		err = m.refuseOwner(f.Path, st, names)
	}
	return Repair, err
}

// lookupOwner also takes a pair of numbers, which need no entry in the databases of users and groups.
func lookupOwner(f File) (uid, gid int, err error) {
	uid, uidErr := strconv.Atoi(f.Owner)
	gid, gidErr := strconv.Atoi(f.Group)
	if uidErr == nil && gidErr == nil {
		return uid, gid, nil
	}
	u, err := user.Lookup(f.Owner)
	if err != nil {
		return 0, 0, err
	}
	g, err := user.LookupGroup(f.Group)
	if err != nil {
		return 0, 0, err
	}
	if uid, err = strconv.Atoi(u.Uid); err == nil {
		gid, err = strconv.Atoi(g.Gid)
	}
	return uid, gid, err
}

// hasOwner reports whether a file has its owner, and its group if that has any rights.
func hasOwner(st fs.FileInfo, f File) bool {
	uid, gid, err := lookupOwner(f)
	sys, ok := st.Sys().(*syscall.Stat_t)
	return err == nil && ok && int(sys.Uid) == uid && (int(sys.Gid) == gid || f.Mode&0o070 == 0)
}

// Undo returns the changes that set the configuration, the credentials and the drop-ins aside.
func (m Machine) Undo() (changes []Change) {
	names := []string{config.DefaultPath, storeCAFile, proxyFile, serviceDropIn, watcherDropIn, kitDropIn}
	for _, name := range []string{
		accessKeyName, secretKeyName, passwordName, "etcd-ca", "etcd-cert", "etcd-key",
		config.AzureKeyCredential, config.AzureTokenCredential,
	} {
		names = append(names, path.Join(credentialsDir, name))
	}
	for _, name := range names {
		if _, err := os.Lstat(m.realPath(name)); err == nil {
			changes = append(changes, m.newChange(File{Path: name}, SetAside))
		}
	}
	return changes
}

// Apply makes changes in their order. It deletes nothing but its own temporary files.
func (m Machine) Apply(changes []Change) error {
	for _, c := range changes {
		if err := m.applyChange(c); err != nil {
			return fmt.Errorf("%s %s: %w", c.Action, c.Path, err)
		}
	}
	return nil
}

func (m Machine) applyChange(c Change) error {
	name := m.realPath(c.Path)
	if c.Action == SetAside || c.Action == Replace && c.Mode.Type() == fs.ModeSymlink {
		if err := os.Rename(name, m.realPath(c.Kept)); err != nil {
			return err
		}
		if c.Action == SetAside {
			return atomicfile.SyncDir(filepath.Dir(name))
		}
	}
	uid, gid, err := lookupOwner(c.File)
	if err != nil {
		return err
	}
	defer syscall.Umask(syscall.Umask(0o022)) // the daemon must be able to enter new parent directories
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	prepare := func(f *os.File) error { return errors.Join(f.Chown(uid, gid), f.Chmod(c.Mode.Perm())) }
	switch {
	case c.Mode.Type() == fs.ModeSymlink:
		return os.Symlink(string(c.Content), name)
	case c.Mode.IsDir():
		return prepareDirectory(name, prepare)
	case c.Action == Replace: // a second name first, so that the file is never missing
		if err := os.Link(name, m.realPath(c.Kept)); err != nil {
			return err
		}
	}
	if err := atomicfile.RemoveLeftovers(name); err != nil { // a killed run may have left a secret
		return err
	}
	return atomicfile.WriteWith(name, c.Content, prepare)
}

// prepareDirectory creates a directory if needed. No link of another user can redirect it.
func prepareDirectory(name string, prepare func(*os.File) error) error {
	name, err := rootdir.Resolve(name)
	if err != nil {
		return err
	}
	if err := os.Mkdir(name, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	dir, err := rootdir.OpenDir(name)
	if err != nil {
		return err
	}
	return errors.Join(prepare(dir.File()), dir.Close())
}
