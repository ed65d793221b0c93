package input

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// listedLayout is the layout of tables. Their times are cut to seconds, so each means the end of its second: the
// backup that was listed with it must not be after it.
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
