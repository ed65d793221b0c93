package crondir

import (
	"path/filepath"
	"slices"
	"time"
)

// A storedName has the readings of the name under which a date was stored.
type storedName struct {
	// former is the reading with the year first from which the date comes, if any. likely are today's.
	former, likely []reading
}

func readStored(stored FileFacts, local *time.Location) storedName {
	isNear := func(r reading) bool { return r.isNear(stored.Time) }
	for _, name := range []string{filepath.Base(stored.Name), stored.Name} {
		former, _ := readYearFirst(name, local)
		likely, _ := readName(name, local)
		if former = filter(former, isNear); len(former) > 0 || slices.ContainsFunc(likely, isNear) {
			return storedName{former, likely}
		}
	}
	return storedName{}
}

func (n storedName) mayBeMisread() bool {
	return len(n.former) > 0 && !slices.Equal(n.former, n.likely)
}

// MayBeMisread reports whether a stored date is what releases up to 0.5 made of a name whose year is last.
func MayBeMisread(stored FileFacts, local *time.Location) bool {
	return readStored(stored, local).mayBeMisread()
}

// Corrects reports whether the file's date replaces the date that is stored for the same database.
func (f File) Corrects(stored FileFacts, date Date, local *time.Location) bool {
	name, apart := readStored(stored, local), date.Time.Sub(stored.Time).Abs()
	own := FileFacts{Name: f.Name, Time: date.Time}
	switch {
	case date.Basis == ByName && stored.Basis == ByModification,
		date.Basis == ByName && stored.Basis == ByDirectory && own.DatedDirectory() == "":
		return true
	case apart == 0, stored.Basis == ByName && date.Basis != ByName:
		return false
	case !name.mayBeMisread():
		// The original of a copy is older, unless it only repeats the day of the stored name. Earlier
		// releases read no date with the year last, so the modification time must confirm such a date.
		isRepeated := slices.ContainsFunc(name.likely, func(r reading) bool { return r.isNear(date.Time) })
		return date.Time.Before(stored.Time) && !isRepeated &&
			(date.notation < dayFirst || date.isConfirmed && apart > day+zonesApart)
	case date.Basis == ByName:
		isOtherZone := apart <= zonesApart && apart%(15*time.Minute) == 0
		return !isOtherZone || stored.Time.Equal(name.former[0].at)
	}
	// The later stamps are those of copies.
	isUnchanged := len(stored.Stamps) > 0 && f.stampAs(stored.Name) == stored.Stamps[0]
	return isUnchanged && !slices.Contains(name.likely, name.former[0])
}
