package crondir

import (
	"path/filepath"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
)

// FileFacts are what an import knows about a file. They are zero if its note is lost or not trusted.
type FileFacts struct {
	// Name is its path below the imported directory, and Time when it was written.
	Name string    `json:"name"`
	Time time.Time `json:"file_time"`
	// Basis is stored in a document of its own.
	Basis Basis `json:"-"`
	// SHA256 is that of its database.
	SHA256 object.SHA256 `json:"sha256"`
	// Stamps identify the files that had this database, by path, size and modification time.
	Stamps []string `json:"stamps"`
}

// IsGuess reports whether the date is unknown or can be that of a copy.
func (f FileFacts) IsGuess() bool { return f.Basis != ByName }

// InferBasis returns the basis of a date that was stored without one. It is ByName only if the name has that
// date. The zone of the import is unknown, and zones differ by quarters of an hour.
func (f FileFacts) InferBasis() Basis {
	name := readStored(f, time.UTC)
	for _, r := range name.likely {
		apart := f.Time.Sub(r.at).Abs()
		isExact := apart <= zonesApart && apart%(15*time.Minute) == 0 && !name.mayBeMisread()
		if isExact || r.isNear(f.Time) && !r.hasTime && len(distinct(name.likely)) == 1 {
			return ByName
		}
	}
	return ByModification
}

// DatedDirectory returns the directory whose name alone has the file's date; "" if there is none.
func (f FileFacts) DatedDirectory() (dir string) {
	dateIn := func(name string) (at time.Time) {
		likely, unlikely := readName(name, time.UTC)
		all := slices.Concat(likely, unlikely)
		if i := slices.IndexFunc(all, func(r reading) bool { return r.isNear(f.Time) }); i >= 0 {
			at = all[i].at
		}
		return at
	}
	if !dateIn(filepath.Base(f.Name)).IsZero() {
		return ""
	}
	whole := dateIn(f.Name) // the file's name can add the time of day
	for path := f.Name; filepath.Dir(path) != path; path = filepath.Dir(path) {
		at := dateIn(filepath.Dir(path) + "/")
		if at.IsZero() || !whole.IsZero() && !at.Equal(whole) {
			break
		}
		dir = filepath.Dir(path)
	}
	return dir
}
