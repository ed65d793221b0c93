package crondir

import (
	"slices"
	"time"
)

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
