package conf

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"etcd-steward/internal/rootdir"
)

// Read limits.
const (
	MaxFile  = 1 << 20
	maxNames = 4096
	maxLinks = 40
)

// Tree is the root of a machine's files. The zero value is "/".
type Tree string

// Real returns the path at which this process finds a file of the machine, without links.
func (t Tree) Real(name string) string {
	if t == "" || t == "/" {
		return path.Clean("/" + name)
	}
	return filepath.Join(string(t), t.resolve(name))
}

// resolve follows links below the root. Missing parts stay as they are.
func (t Tree) resolve(name string) string {
	rest := strings.Split(strings.Trim(path.Clean("/"+name), "/"), "/")
	at := "/"
	for links := 0; len(rest) > 0; {
		next := path.Join(at, rest[0])
		rest = rest[1:]
		target, err := os.Readlink(filepath.Join(string(t), next))
		if err != nil || links == maxLinks {
			at = next
			continue
		}
		links++
		if !path.IsAbs(target) {
			target = path.Join(at, target)
		}
		rest = slices.Concat(strings.Split(strings.Trim(path.Clean(target), "/"), "/"), rest)
		at = "/"
	}
	return at
}

// Read reads a regular file of at most MaxFile bytes.
func (t Tree) Read(name string) ([]byte, error) {
	text, err := rootdir.ReadNamed(t.Real(name), MaxFile)
	return text, withoutPath(err)
}

// ReadEntry returns the state and the content of a regular file of at most MaxFile bytes. It follows no link:
// both are of the same file, even if another user exchanges names on the way to it.
func (t Tree) ReadEntry(name string) (fs.FileInfo, []byte, error) {
	// Opening a device can have an effect, so it is not even opened.
	if st, _, err := t.Entry(name); err != nil {
		return nil, nil, err
	} else if !st.Mode().IsRegular() {
		return nil, nil, rootdir.ErrNotRegular
	}
	dir, err := rootdir.OpenDir(filepath.Join(string(t), path.Dir(name)))
	if err != nil {
		return nil, nil, withoutPath(err)
	}
	defer func() { _ = dir.Close() }()
	f, err := rootdir.Open(dir.Join(path.Base(name)))
	if err != nil {
		return nil, nil, withoutPath(err)
	}
	defer func() { _ = f.Close() }()
	st, err := f.Stat()
	if err != nil {
		return nil, nil, withoutPath(err)
	}
	text, err := rootdir.ReadAll(f, MaxFile)
	return st, text, withoutPath(err)
}

// Head reads the first n bytes of a regular file, or all of a shorter one.
func (t Tree) Head(name string, n int64) ([]byte, error) {
	f, err := rootdir.OpenNamed(t.Real(name))
	if err != nil {
		return nil, withoutPath(err)
	}
	defer func() { _ = f.Close() }()
	text, err := io.ReadAll(io.LimitReader(f, n))
	return text, withoutPath(err)
}

// withoutPath removes the path from an error, since callers add it.
func withoutPath(err error) error {
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		return p.Err
	}
	return err
}

// List returns the sorted names in a directory; none if it cannot be read.
func (t Tree) List(dir string) []string {
	d, err := os.OpenFile(t.Real(dir), os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer func() { _ = d.Close() }()
	names, err := d.Readdirnames(maxNames)
	if err != nil {
		return nil
	}
	slices.Sort(names)
	return names
}

// Stat returns the state of a file, with links followed.
func (t Tree) Stat(name string) (fs.FileInfo, error) {
	st, err := os.Stat(t.Real(name))
	return st, withoutPath(err)
}

// Entry returns the state of a file itself, and the text of a symbolic link. Links in its directory are
// followed.
func (t Tree) Entry(name string) (st fs.FileInfo, target string, err error) {
	file := filepath.Join(t.Real(path.Dir(path.Clean("/"+name))), path.Base(path.Clean("/"+name)))
	st, err = os.Lstat(file)
	if err == nil && st.Mode()&fs.ModeSymlink != 0 {
		target, err = os.Readlink(file)
	}
	return st, target, withoutPath(err)
}

// Exists reports whether a file exists, with links followed.
func (t Tree) Exists(name string) bool {
	_, err := t.Stat(name)
	return err == nil
}

// Link returns the absolute target of a symbolic link; "" if the path is no link.
func (t Tree) Link(name string) string {
	parent := t.Real(path.Dir(path.Clean("/" + name)))
	target, err := os.Readlink(filepath.Join(parent, path.Base(name)))
	if err != nil {
		return ""
	}
	if !path.IsAbs(target) {
		target = path.Join(path.Dir(path.Clean("/"+name)), target)
	}
	return path.Clean(target)
}

// Glob returns the files that match a pattern, sorted. Only its last part can have wildcards.
func (t Tree) Glob(pattern string) []string {
	dir, last := path.Split(pattern)
	var all []string
	for _, name := range t.List(dir) {
		if ok, err := path.Match(last, name); err == nil && ok {
			all = append(all, path.Join(dir, name))
		}
	}
	return all
}

// IsMissing reports whether err means that a file does not exist.
func IsMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}
