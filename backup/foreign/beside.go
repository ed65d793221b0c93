package foreign

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"etcd-steward/internal/rootdir"
)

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
