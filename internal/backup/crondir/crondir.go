// Package crondir lists the files that a backup job has left in a directory, and tells their dates. It reads
// no content, and follows no link below the directory.
package crondir

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Limits of one directory. docs/reference/support.md lists them.
const (
	entriesMax = 20_000
	nameMax    = 512
)

// Reasons why a file is not read.
const (
	Link       = "a link"
	Special    = "not a regular file"
	Unfinished = "not completely written"
	Repository = "a repository of steward"
)

var (
	// unfinished matches the temporary names of etcdctl, downloads and rsync.
	unfinished = regexp.MustCompile(`(?i)\.(part|partial|filepart|tmp|temp)$|^\..+\.db(\.\w+)*\.\w{6}$`)
	// snapshotName matches what claims to be a snapshot, apart from the files that macOS puts beside it.
	snapshotName = regexp.MustCompile(`(?i)^[^.].*\.(db|snap|snapshot)(\.(gz|zst|xz|bz2|zip|tar|tgz|age|gpg))*$`)
)

// A File is an entry that may be a snapshot, an archive or a data directory.
type File struct {
	// Path opens it. Name is its path below the directory.
	Path, Name string
	// Ignored is why it must not be read, and Err why it cannot be.
	Ignored string
	Err     error
	// Stamp changes when the file does.
	Stamp    string
	Modified time.Time

	// content is the file that Stamp is about: the database, for a data directory.
	content string
}

// ClaimsSnapshot reports whether the name promises a snapshot, so that any other content is damage.
func (f File) ClaimsSnapshot() bool { return snapshotName.MatchString(filepath.Base(f.Name)) }

// Changed reports whether the file was written or removed since it was listed.
func (f File) Changed() bool {
	now := File{Name: f.Name, content: f.content}
	now.readStamp()
	return now.Stamp != f.Stamp
}

func (f *File) readStamp() {
	st, err := os.Lstat(f.content)
	if err != nil {
		f.Err = err
		return
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %d %d", f.Name, st.Size(), st.ModTime().UnixNano()))
	f.Stamp = fmt.Sprintf("%x", sum[:12])
	f.Modified = st.ModTime()
}

// List returns the entries below a directory, about in the order of their dates.
func List(ctx context.Context, dir string) ([]File, error) {
	if err := checkDirectory(dir); err != nil {
		return nil, err
	}
	root := strings.TrimSuffix(dir, "/") + "/" // which follows a link
	var all []File
	seen := 0
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, unreadable error) error {
		if path == root {
			return unreadable
		}
		if seen++; seen > entriesMax {
			return fail.New(fail.Usage, fmt.Errorf("%s has more than %d files", dir, entriesMax),
				"import its subdirectories one at a time")
		}
		if e.Name() == "lost+found" && e.IsDir() {
			return fs.SkipDir
		}
		f, isEntry := describe(root, path, e, unreadable)
		if isEntry {
			all = append(all, f)
		}
		if isEntry && e.IsDir() {
			return fs.SkipDir
		}
		return ctx.Err()
	})
	dates := map[string]time.Time{}
	for _, f := range all {
		dates[f.Name], _ = f.Date(f.Modified, time.Now())
	}
	slices.SortStableFunc(all, func(a, b File) int { return dates[a.Name].Compare(dates[b.Name]) })
	return all, err
}

func checkDirectory(dir string) error {
	st, err := os.Stat(dir)
	switch {
	case err != nil:
		return fail.Hint(err, "pass a directory on this machine that this user can read")
	case !st.IsDir() || databaseIn(dir) != "":
		return fail.New(fail.Usage, fmt.Errorf("%s is not a directory of snapshots", dir),
			hint.F("import one file or data directory with {steward backup create --from-file %s}", dir))
	case isRepository(dir):
		return fail.New(fail.Usage, fmt.Errorf("%s is %s", dir, Repository),
			hint.F("copy its backups instead: {steward backup copy --help}"))
	}
	return nil
}

// describe returns false for a directory that only holds further entries.
func describe(root, path string, e fs.DirEntry, unreadable error) (File, bool) {
	name, err := filepath.Rel(root, path)
	f := File{Path: root + name, Name: name, Err: cmp.Or(unreadable, err), content: path}
	switch {
	case f.Err != nil:
	case len(name) > nameMax:
		f.Err = fmt.Errorf("its path is longer than %d bytes", nameMax)
	case e.Type()&fs.ModeSymlink != 0:
		f.Ignored = Link
	case unfinished.MatchString(e.Name()):
		f.Ignored = Unfinished
	case e.Type().IsRegular():
		f.readStamp()
	case !e.IsDir():
		f.Ignored = Special
	case isRepository(path):
		f.Ignored = Repository
	default:
		if f.content = databaseIn(path); f.content == "" {
			return f, false
		}
		f.readStamp()
	}
	return f, true
}

// databaseIn returns the database of a data directory, or of its member directory; "" for any other.
func databaseIn(dir string) string {
	for _, member := range []string{filepath.Join(dir, "member"), dir} {
		db := filepath.Join(member, "snap", "db")
		if exists(db) && exists(filepath.Join(member, "wal")) {
			return db
		}
	}
	return ""
}

// isRepository also recognises one that has only an archive so far.
func isRepository(dir string) bool {
	return exists(filepath.Join(dir, "repository.json")) || exists(filepath.Join(dir, "coordination"))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
