package foreign

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
)

func (s *search) searchFile(ctx context.Context, name string) error {
	f, err := rootdir.OpenNamed(name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	st, err := f.Stat()
	if err != nil {
		return err
	}
	return s.searchContent(ctx, s.reporting(f, st.Size()), place{input: name, time: st.ModTime(), file: f})
}

// searchDirectory follows no link below dir. A data directory stands for itself, whatever else it holds.
func (s *search) searchDirectory(ctx context.Context, dir string) error {
	if s.chosen != "" {
		return fail.New(fail.Usage, errors.New("a directory is no archive"), "name a file in it with / in place of #")
	}
	if s.addMember(filepath.Join(dir, "member")) || s.addMember(dir) {
		s.Beside = snapshotsIn(dir)
		return nil
	}
	return filepath.WalkDir(dir+"/", func(name string, e fs.DirEntry, unreadable error) error {
		if err := s.countEntry(ctx); err != nil {
			return err
		}
		switch at := (place{input: name}); {
		case e != nil && e.IsDir() && (e.Name() == "lost+found" || s.addMember(name)):
			return fs.SkipDir
		case unreadable != nil:
			return unreadable
		case !e.Type().IsRegular() || leftover.MatchString(name):
			return nil
		default:
			if o, ok := ParseObject(name); ok {
				return fail.New(fail.Usage, errors.New("the directory holds a repository of steward"),
					hint.F("use it with --store, as in {steward backup list --store %s}", o.Store))
			}
			return s.tryEntry(at, func() error { return s.searchFile(ctx, name) })
		}
	})
}

// addMember reports whether dir has a write-ahead log and a directory for the database, and notes it.
func (s *search) addMember(dir string) bool {
	c := candidate{
		place: place{input: dir}, db: filepath.Join(dir, "snap", "db"), wal: filepath.Join(dir, "wal"),
	}
	for _, part := range []string{filepath.Dir(c.db), c.wal} {
		st, err := os.Lstat(part)
		if err != nil || !st.IsDir() {
			return false
		}
		c.own = st
	}
	if st, err := os.Lstat(c.db); err == nil {
		if c.own = st; !st.Mode().IsRegular() {
			return false
		}
	}
	c.time = c.own.ModTime()
	s.found = append(s.found, c)
	return true
}

// An Object is a snapshot in a repository.
type Object struct {
	Store, Cluster string
	object.SnapshotName
}

// ParseObject reports whether a path or a URL has the form of a snapshot's in a repository.
func ParseObject(name string) (o Object, ok bool) {
	const keyParts = 4 // timeline, directory, month, file
	if real, err := filepath.EvalSymlinks(name); err == nil {
		name, _ = filepath.Abs(real)
	}
	parts := strings.Split(name, "/")
	cluster := len(parts) - keyParts - 1
	if cluster < 1 {
		return o, false
	}
	n, err := object.ParseSnapshotKey(strings.Join(parts[cluster+1:], "/"))
	o = Object{strings.Join(parts[:cluster], "/"), parts[cluster], n}
	return o, err == nil && object.ValidateClusterName(o.Cluster) == nil
}

// snapshotName matches what claims to be a snapshot, or an archive that cannot be looked into. It leaves out
// the files that macOS puts beside a snapshot.
var snapshotName = regexp.MustCompile(`(?i)^[^.].*\.((db|snap|snapshot)(\.(gz|zst|xz|bz2|zip|tar|tgz|age|gpg|pgp))*` +
	`|(gz|zst|xz|bz2|zip|tar|tgz)\.(gpg|pgp))$`)

// ClaimsSnapshot reports whether a file's name promises a snapshot, so that any other content is a failure.
func ClaimsSnapshot(name string) bool { return snapshotName.MatchString(filepath.Base(name)) }

// A BesideError lists a data directory and the files beside it. Open accepts each of the names.
type BesideError struct {
	error
	Directory string
	Beside    []string
}

func (e *BesideError) Unwrap() error { return e.error }

// withBeside adds the names to a list of candidates that are one data directory and its neighbours.
func (s *search) withBeside(list error) error {
	isDirectory := func(c candidate) bool { return c.wal != "" || isMemberDB(c.entry) }
	i := slices.IndexFunc(s.found, isDirectory)
	if i < 0 || s.found[i].wal == "" && s.Stored == 0 { // a pipe cannot be opened again
		return list
	}
	e := &BesideError{error: list, Directory: s.found[i].whole().String()}
	for _, c := range slices.Delete(slices.Clone(s.found), i, i+1) {
		if isDirectory(c) || filepath.Dir(c.String()) != filepath.Dir(e.Directory) {
			return list
		}
		e.Beside = append(e.Beside, c.String())
	}
	return e
}

// snapshotsIn returns the files of a directory that look like snapshots. It unpacks none.
func snapshotsIn(dir string) (names []string) {
	entries, _ := os.ReadDir(dir) // the data directory needs no listing
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		if e.Type().IsRegular() && (ClaimsSnapshot(name) || beginsAsDatabase(name)) {
			names = append(names, name)
		}
	}
	return names
}

func beginsAsDatabase(name string) bool {
	f, err := rootdir.OpenNamed(name)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	head, _ := io.ReadAll(io.LimitReader(f, metaEnd))
	return isMeta(head)
}
