package crondir

import (
	"path/filepath"
	"slices"
	"time"
)

// A Basis is where a file's date comes from.
type Basis string

// The bases.
const (
	ByName Basis = "name"
	// ByModification is also the time that gzip or an archive has kept.
	ByModification Basis = "modification time"
	// ByDirectory is the date of a directory that has several imported files.
	ByDirectory Basis = "directory"
)

const (
	day = 24 * time.Hour
	// zonesApart is the largest difference between two time zones.
	zonesApart = 26 * time.Hour
	// writtenWithin is how long a job may take to write a file.
	writtenWithin = 10 * time.Minute
)

// A Date is when a file was written.
type Date struct {
	Time  time.Time
	Basis Basis
	// Ambiguous is set if the name has several readings, and nothing settles which one is meant.
	Ambiguous bool

	notation    notation
	isConfirmed bool // by the modification time
}

// isNear reports whether a file of this date can have been written at a time, in any zone.
func (r reading) isNear(t time.Time) bool {
	return t.After(r.at.Add(-zonesApart)) && t.Before(r.at.Add(day+zonesApart))
}

// isExact reports whether a file of this date was written at a time, in this machine's zone.
func (r reading) isExact(t time.Time) bool {
	after := t.Sub(r.at)
	return after >= 0 && (after < writtenWithin || !r.hasTime && after < day)
}

// readingsOf returns the readings of a file's own name, and then those of the rest of its path. They are
// empty if the modification time contradicts them, or must confirm them and does not.
func readingsOf(path string, modified, now time.Time) (all [][]reading) {
	isNear := func(r reading) bool { return r.isNear(modified) }
	names := []string{filepath.Base(path), path}
	if own, _ := readName(names[0], now.Location()); len(own) > 0 {
		names[1] = filepath.Dir(path) + "/"
	}
	for _, name := range names {
		likely, unlikely := readName(name, now.Location())
		likely = filter(likely, func(r reading) bool { return !r.at.After(now.AddDate(0, 0, 1)) })
		switch {
		case len(likely)+len(unlikely) == 0:
			continue
		case len(likely) == 0 && slices.ContainsFunc(unlikely, isNear):
			likely = unlikely
		case slices.ContainsFunc(unlikely, func(r reading) bool { return r.isExact(modified) }):
			likely = filter(likely, isNear)
		}
		for i := range likely { // another directory may be another job's
			likely[i].series += number.ReplaceAllString(filepath.Dir(path), "0")
		}
		all = append(all, likely)
	}
	return all
}

// Date returns when the file was written. Its name counts more than the modification time, which a copy may
// have reset. A time without a zone is this machine's, as `date` prints it.
func (f File) Date(modified, now time.Time) Date {
	all := readingsOf(f.Name, modified, now)
	for _, readings := range all {
		r, isSettled := f.evidence.settle(readings, modified)
		if !isSettled {
			continue
		}
		if !r.hasTime && !modified.Before(r.at) && modified.Before(r.at.AddDate(0, 0, 1)) {
			r.at = modified
		}
		return Date{Time: r.at.UTC(), Basis: ByName, notation: r.notation, isConfirmed: r.isNear(modified)}
	}
	return Date{Time: modified.UTC(), Basis: ByModification, Ambiguous: len(all) > 0}
}
