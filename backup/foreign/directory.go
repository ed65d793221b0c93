package foreign

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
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
