package input

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // for hosts without zone files
)

// listedLayout is the layout of tables. Their times are cut to seconds, so each means the end of its second:
// the backup that was listed with it must not be after it.
const listedLayout = "2006-01-02 15:04:05Z"

var (
	// decoration is what gets copied with a time: quotes, the age in systemctl status, Go's monotonic clock.
	decoration = regexp.MustCompile(`^(["'\[]|since )|(["'\]],?|[;,]|; [\w. ]+ ago| m=[+-][\d.]+)$`)
	// unixTime matches seconds, with a fraction or as milli-, micro- or nanoseconds.
	unixTime = regexp.MustCompile(`^@?(\d{10})(?:\.(\d{1,9})|((?:\d{3}){0,3}))$`)

	errNoTime = errors.New("not a time")
)

// ParseTime reads a date or a time of day, Unix time, or a distance into the past. A missing zone is that of
// now, a missing time of day is 00:00, and a missing date or year is the last one that has passed.
func ParseTime(text string, now time.Time) (time.Time, error) {
	s := decoration.ReplaceAllString(strings.ReplaceAll(singleSpaced(text), "−", "-"), "")
	if len(s) > maxTypedText {
		return time.Time{}, fmt.Errorf("more than %d characters", maxTypedText)
	}
	if at, err := time.Parse(listedLayout, s); err == nil && len(s) == len(listedLayout) {
		if end := at.Add(time.Second - time.Millisecond); end.Before(now) {
			return end, nil
		}
		return at, nil
	}
	if m := unixTime.FindStringSubmatch(s); m != nil {
		seconds, _ := scale(m[1], 1)
		at := time.Unix(seconds, int64(nanoseconds(m[2]+m[3])))
		if at.After(now.Add(day)) { // as does 2026122714
			return time.Time{}, errors.New("lies in the future as Unix time")
		}
		return at, nil
	}
	if back, is, err := parseBack(s); is {
		return now.Add(-back), err
	}
	st, err := scanStamp(s)
	if err != nil {
		return time.Time{}, err
	}
	return st.moment(now)
}

// parseBack reads a distance into the past, and reports whether s has that form: -15m, now-1h, 2 days ago.
func parseBack(s string) (d time.Duration, is bool, err error) {
	if strings.EqualFold(s, "now") {
		return 0, true, nil
	}
	length, is := strings.CutPrefix(strings.TrimPrefix(s, "now"), "-")
	if !is {
		length, is = strings.CutSuffix(strings.ToLower(s), " ago")
	}
	if d, err = ParseDuration(length); !is && err == nil && d > 0 {
		return 0, true, fmt.Errorf("lies in the future (%s ago is -%[1]s)", s)
	}
	return d, is || err == nil, err
}

// moment returns the one moment that a stamp means. It does not guess: the later of two can be after the
// accident.
func (st *stamp) moment(now time.Time) (time.Time, error) {
	zone, err := st.location(now)
	if err != nil {
		return time.Time{}, err
	}
	now = now.In(zone)
	wall := st.wall(now)
	switch all := wallMoments(wall, zone); {
	case st.has(dayPart) && (wall.Day() != st.day || wall.Month() != st.month):
		err = errors.New("no such date exists")
	case st.has(weekdayPart) && wall.Weekday() != st.weekday:
		err = fmt.Errorf("%s is a %s, not a %s", wall.Format(time.DateOnly), wall.Weekday(), st.weekday)
	case len(all) == 0:
		err = errors.New("this local time does not exist: the clocks were set forward")
	case len(all) == 2 && !all[1].After(now):
		err = fmt.Errorf("this local time is ambiguous, as the clocks were set back: pass %s for the earlier moment, or %s for the later one",
			all[0].Format(time.RFC3339Nano), all[1].Format(time.RFC3339Nano))
	case st.has(relativePart) && all[0].After(now):
		err = fmt.Errorf("lies in the future: it is %s now (did you mean yesterday?)", now.Format("15:04 MST"))
	default:
		return all[0], nil
	}
	return time.Time{}, err
}

// wall returns the reading of a clock in the zone of now, as if it were UTC.
func (st *stamp) wall(now time.Time) time.Time {
	on := func(y int, m time.Month, d int) time.Time {
		return time.Date(y, m, d, 0, 0, 0, 0, time.UTC).Add(st.clock)
	}
	y, m, d := now.Date()
	latest, before := on(y, m, d), on(y, m, d-1)
	switch {
	case st.has(yearPart):
		return on(st.year, st.month, st.day)
	case st.has(relativePart):
		return on(y, m, d-st.daysBack)
	case st.has(dayPart):
		latest, before = on(y, st.month, st.day), on(y-1, st.month, st.day)
	}
	if isAhead(latest, now) {
		return before
	}
	return latest
}

// wallMoments returns when the clocks of a zone show a reading, the earlier first. Around a change of
// daylight saving time, that is twice or never.
func wallMoments(wall time.Time, zone *time.Location) (all []time.Time) {
	for _, days := range []int{-1, 1} {
		_, offset := wall.AddDate(0, 0, days).In(zone).Zone()
		at := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := at.Zone(); actual == offset && !slices.ContainsFunc(all, at.Equal) {
			all = append(all, at)
		}
	}
	return all
}

// isAhead reports whether the local clock has yet to reach a reading.
func isAhead(wall, now time.Time) bool {
	if all := wallMoments(wall, now.Location()); len(all) > 0 {
		return all[0].After(now)
	}
	return wall.Format(time.DateTime) > now.Format(time.DateTime)
}

// abbreviations has the hours east of UTC for which the time zone database uses each name. time.Parse would
// take any but the local ones for UTC.
var abbreviations = map[string][]float64{
	"Z": {0}, "UTC": {0}, "GMT": {0}, "WET": {0}, "WEST": {1}, "BST": {1}, "CET": {1}, "CEST": {2},
	"MET": {1}, "MEST": {2}, "EET": {2}, "EEST": {3}, "MSK": {3},
	"WAT": {1}, "CAT": {2}, "SAST": {2}, "EAT": {3},
	"IST": {5.5, 2, 1}, "IDT": {3}, "PKT": {5}, "WIB": {7}, "WITA": {8}, "WIT": {9}, "HKT": {8},
	"JST": {9}, "KST": {9}, "CHST": {10}, "SST": {-11},
	"AWST": {8}, "ACST": {9.5}, "ACDT": {10.5}, "AEST": {10}, "AEDT": {11}, "NZST": {12}, "NZDT": {13},
	"NST": {-3.5}, "NDT": {-2.5}, "AST": {-4}, "ADT": {-3}, "EST": {-5}, "EDT": {-4},
	"CST": {-6, 8, -5}, "CDT": {-5, -4}, "MST": {-7}, "MDT": {-6}, "PST": {-8, 8}, "PDT": {-7},
	"AKST": {-9}, "AKDT": {-8}, "HST": {-10}, "HDT": {-9},
}

// location returns the zone in which a stamp is meant.
func (st *stamp) location(now time.Time) (*time.Location, error) {
	name := strings.ToUpper(st.zone)
	hours := abbreviations[name]
	switch {
	case st.has(offsetPart) && name != "" && !slices.Contains(hours, st.offset.Hours()):
		return nil, fmt.Errorf("%s does not match the offset: pass one of them", st.zone)
	case st.has(offsetPart):
		return fixedZone(name, st.offset.Hours()), nil
	case name == "":
		return now.Location(), nil
	case name == "UTC", name == "GMT":
		return time.UTC, nil
	case hours == nil:
		return LoadZone(st.zone)
	}
	// date and systemctl print this machine's abbreviation, whatever it means elsewhere.
	local := wallMoments(st.wall(now), now.Location())
	for _, at := range local {
		if own, offset := at.Zone(); strings.EqualFold(own, name) {
			return time.FixedZone(name, offset), nil
		}
	}
	for _, at := range local {
		// People write CET in summer too, and mean an hour earlier than it says.
		if _, end := at.ZoneBounds(); !end.IsZero() && end.Format("MST") == name {
			return nil, fmt.Errorf("%s is ambiguous, as local clocks showed %s then: omit it, or write an offset",
				name, at.Format("MST"))
		}
	}
	if len(hours) == 1 {
		return fixedZone(name, hours[0]), nil
	}
	var offsets []string
	for _, h := range hours {
		offsets = append(offsets, now.In(fixedZone(name, h)).Format("-07:00"))
	}
	return nil, fmt.Errorf("the zone %s is ambiguous: write %s", name, strings.Join(offsets, " or "))
}

func fixedZone(name string, hours float64) *time.Location {
	return time.FixedZone(name, int(math.Round(hours*3600)))
}

// zoneCapitals matches the letters that are capitals in nearly all names of zones.
var zoneCapitals = regexp.MustCompile(`^us/.|/(utc|gmt)|(^|[/_-]).`)

// LoadZone is [time.LoadLocation], but also finds utc and europe/berlin. The result has the proper name.
func LoadZone(name string) (*time.Location, error) {
	lower := strings.ToLower(strings.Join(strings.Fields(name), "_"))
	capitalized := zoneCapitals.ReplaceAllStringFunc(lower, strings.ToUpper)
	for _, spelling := range []string{name, capitalized, strings.ToUpper(lower)} {
		if zone, err := time.LoadLocation(spelling); err == nil {
			return zone, nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %q: want for example UTC or Europe/Berlin", name)
}
