package crondir

import (
	"path/filepath"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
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

// A usage is a notation in one series.
type usage struct {
	series   string
	notation notation
}

// evidence is what the files of a directory show about the notations of their dates.
type evidence struct {
	// byName has the notations of names with one reading, and byTime those that a modification time shows.
	byName, byTime map[usage]bool
	// copied has the days on which a file was modified long after its date, or together with one of another
	// date. Such a day confirms no reading.
	copied map[time.Time]bool
}

func (r reading) usage() usage { return usage{r.series, r.notation} }

func gatherEvidence(files []File, now time.Time) evidence {
	e := evidence{map[usage]bool{}, map[usage]bool{}, map[time.Time]bool{}}
	readings := make([][]reading, len(files))
	confirmedIn := map[time.Time]time.Time{} // the date that the modifications of an hour have confirmed
	for i, f := range files {
		all := readingsOf(f.Name, f.Modified, now)
		if len(all) == 0 {
			continue
		}
		readings[i] = all[0]
		hour := f.Modified.UTC().Truncate(time.Hour)
		near := filter(all[0], func(r reading) bool { return r.isNear(f.Modified) })
		other, ok := confirmedIn[hour]
		if len(near) > 0 && (!ok || other.Sub(near[0].at).Abs() < day-time.Hour) {
			confirmedIn[hour] = near[0].at
			continue
		}
		for _, d := range []time.Duration{-day, 0, day} {
			e.copied[hour.Add(d).Truncate(day)] = true
		}
	}
	for i, f := range files {
		if len(readings[i]) == 1 {
			e.byName[readings[i][0].usage()] = true
		} else if own := e.fitting(readings[i], f.Modified); len(own) == 1 {
			e.byTime[own[0].usage()] = true
		}
	}
	return e
}

// fitting returns the readings that a modification time confirms, or else those that do not follow that time.
func (e evidence) fitting(all []reading, modified time.Time) []reading {
	near := filter(all, func(r reading) bool { return r.isNear(modified) })
	if len(near) == 0 || e.copied[modified.UTC().Truncate(day)] {
		near = filter(all, func(r reading) bool { return r.at.Before(modified.Add(zonesApart)) })
	}
	// The files of a job at 12:23 can all have been copied on 23 December.
	if len(near) == 1 && near[0].notation == yearFirst {
		return nil
	}
	return near
}

// settle returns the only reading for which there is evidence.
func (e evidence) settle(all []reading, modified time.Time) (reading, bool) {
	if len(distinct(all)) == 1 {
		return all[0], true
	}
	own := distinct(e.fitting(all, modified))
	left := filter(all, func(r reading) bool {
		return e.byName[r.usage()] || e.byTime[r.usage()] || len(own) == 1 && own[0] == r
	})
	if len(filter(all, func(r reading) bool { return e.byName[r.usage()] })) > 1 { // the job was changed
		left = own
	}
	if len(distinct(left)) != 1 {
		return reading{}, false
	}
	return left[0], true
}

// distinct leaves one reading of a date whose day and month are equal.
func distinct(all []reading) []reading {
	return slices.CompactFunc(slices.Clone(all), func(a, b reading) bool { return a.at.Equal(b.at) })
}

func filter(all []reading, keep func(reading) bool) []reading {
	return slices.DeleteFunc(slices.Clone(all), func(r reading) bool { return !keep(r) })
}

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
