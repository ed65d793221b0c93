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

const memberDir = "member"

// Reasons why a file is not read.
const (
	Link       = "a link"
	Special    = "not a regular file"
	Unfinished = "not completely written"
	Repository = "a repository of steward"
)

// unfinished matches the temporary names of etcdctl, downloads and rsync.
var unfinished = regexp.MustCompile(`(?i)\.(part|partial|filepart|tmp|temp)$|^\..+\.db(\.\w+)*\.\w{6}$`)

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
	content  string
	size     int64
	evidence evidence
}

// IsMember reports whether the entry is the directory "member" of etcd, which may have other entries beside it.
func (f File) IsMember() bool { return filepath.Base(f.Path) == memberDir && f.content != f.Path }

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
	f.size, f.Modified = st.Size(), st.ModTime()
	f.Stamp = f.stampAs(f.Name)
}

func (f File) stampAs(name string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %d %d", name, f.size, f.Modified.UnixNano()))
	return fmt.Sprintf("%x", sum[:12])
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
	if len(all) == 1 && all[0].Path == root+memberDir && all[0].IsMember() {
		return nil, notOfSnapshots(dir)
	}
	sortByDate(all, time.Now())
	return all, err
}

// sortByDate also lets each file know what the others show about its date.
func sortByDate(all []File, now time.Time) {
	shown, dates := gatherEvidence(all, now), map[string]time.Time{}
	for i, f := range all {
		all[i].evidence = shown
		dates[f.Name] = all[i].Date(f.Modified, now).Time
	}
	slices.SortStableFunc(all, func(a, b File) int { return dates[a.Name].Compare(dates[b.Name]) })
}

func checkDirectory(dir string) error {
	st, err := os.Stat(dir)
	switch {
	case err != nil:
		return fail.Hint(err, "pass a directory on this machine that this user can read")
	case !st.IsDir() || databaseIn(dir) != "":
		return notOfSnapshots(dir)
	case isRepository(dir):
		return fail.New(fail.Usage, fmt.Errorf("%s is %s", dir, Repository),
			hint.F("copy its backups instead: {steward backup copy --help}"))
	}
	return nil
}

func notOfSnapshots(dir string) error {
	return fail.New(fail.Usage, fmt.Errorf("%s is not a directory of snapshots", dir),
		hint.F("import one file or data directory with {steward backup create --from-file %s}", dir))
}

// describe returns false for a directory that only holds further entries.
func describe(root, path string, e fs.DirEntry, unreadable error) (File, bool) {
	name, err := filepath.Rel(root, path)
	f := File{Path: root + name, Name: name, Err: cmp.Or(unreadable, err), content: root + name}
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
		if parent := filepath.Dir(name); e.Name() == memberDir && parent != "." { // as the stored stamps have it
			f.Name = parent
		}
		f.readStamp()
	}
	return f, true
}

// databaseIn returns the database of a member directory; "" for any other.
func databaseIn(dir string) string {
	if db := filepath.Join(dir, "snap", "db"); exists(db) && exists(filepath.Join(dir, "wal")) {
		return db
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
