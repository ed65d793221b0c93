package crondir

import (
	"cmp"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A Basis is where a file's date comes from.
type Basis string

// The bases.
const (
	ByName Basis = "name"
	// ByModification is also the time that gzip or an archive has kept.
	ByModification Basis = "modification time"
)

var (
	// calendar matches a date that begins with its year. In any other order, day and month are ambiguous.
	calendar = regexp.MustCompile(`(?:^|\D)(20\d\d)[-_./]?(0[1-9]|1[0-2])[-_./]?([0-3]\d)` +
		`(?:[-_T /.]{0,3}([0-2]\d)[-_:.h]?([0-5]\d)(?:[-_:.m]?([0-5]\d))?(?:[.,]\d{3,9})?` +
		`(Z|[-_ ]?UTC|\+[01]\d:?[0-5]\d|-[01]\d:[0-5]\d)?|\d\d)?(?:\D|$)`)
	// epoch matches the seconds since 1970 that k3s and `date +%s` write.
	epoch = regexp.MustCompile(`(?:^|\D)(1[4-9]\d{8})(?:\D|$)`)
)

// Date returns when the file was written. Its name counts more than the modification time, which a copy may
// have reset. A time without a zone is this machine's, as `date` prints it.
func (f File) Date(modified, now time.Time) (time.Time, Basis) {
	for _, name := range []string{filepath.Base(f.Name), f.Name} {
		at, hasTime := dateIn(name, now.Location())
		if at.IsZero() || at.After(now.AddDate(0, 0, 1)) {
			continue
		}
		if !hasTime && !modified.Before(at) && modified.Before(at.AddDate(0, 0, 1)) {
			at = modified
		}
		return at.UTC(), ByName
	}
	return modified.UTC(), ByModification
}

// dateIn returns zero if a name has no date.
func dateIn(name string, local *time.Location) (at time.Time, hasTime bool) {
	if m := epoch.FindStringSubmatch(name); m != nil {
		seconds, _ := strconv.ParseInt(m[1], 10, 64) // ten digits
		return time.Unix(seconds, 0), true
	}
	all := calendar.FindAllStringSubmatch(name, -1)
	if all == nil {
		return time.Time{}, false
	}
	m := all[len(all)-1]
	day, zone := m[1]+m[2]+m[3], strings.ReplaceAll(m[7], ":", "")
	layout, text := "20060102150405", day+m[4]+m[5]+cmp.Or(m[6], "00")
	switch {
	case zone == "Z" || strings.HasSuffix(zone, "UTC"):
		layout, text = layout+"Z0700", text+"Z"
	case zone != "":
		layout, text = layout+"Z0700", text+zone
	}
	at, err := time.ParseInLocation(layout, text, local)
	if err == nil {
		return at, true
	}
	at, _ = time.ParseInLocation("20060102", day, local) // zero for a day that does not exist
	return at, false
}
