package command

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
)

// WhenHint lists the forms of a time.
const WhenHint = `"2006-01-02 15:04:05Z" as in tables, "2006-01-02 15:04" or 15:04 in local time, -15m, "10 minutes ago"`

// ParseWhen reads a time: as tables print it, RFC 3339, as journalctl prints it, without a zone (that of
// now), a time of day (the last one that has passed), or a distance into the past.
func ParseWhen(text string, now time.Time) (time.Time, error) {
	s := strings.Join(strings.Fields(text), " ")
	if at, ok := parseZoned(s, now); ok {
		return at, nil
	}
	if wall, ok := parseWall(s, now); ok {
		return resolveWall(s, wall, now)
	}
	back, err := parseBack(s)
	if err != nil {
		return time.Time{}, fail.New(fail.Usage, fmt.Errorf("time %q: %w", text, err), WhenHint)
	}
	return now.Add(-back), nil
}

// zoned are the layouts of dates with a zone, with a space for the "T". Go accepts a fraction after the
// seconds.
var zoned = []string{
	"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05 Z07:00", "2006-01-02 15:04:05-0700",
	"2006-01-02 15:04:05 -0700", "2006-01-02 15:04Z07:00", "2006-01-02 15:04 Z07:00",
}

// listed is the layout of tables. Their times are cut to seconds, so each means the end of its second: the
// backup that was listed with it must not be after it.
const listed = "2006-01-02 15:04:05Z"

func parseZoned(s string, now time.Time) (time.Time, bool) {
	if at, err := time.Parse(listed, s); err == nil && len(s) == len(listed) {
		if end := at.Add(time.Second - time.Millisecond); end.Before(now) {
			return end, true
		}
		return at, true
	}
	return parseFirst(strings.Replace(s, " UTC", "Z", 1), zoned...)
}

func parseFirst(s string, layouts ...string) (time.Time, bool) {
	for _, layout := range layouts {
		if at, err := time.Parse(layout, strings.Replace(s, "T", " ", 1)); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}

// parseWall reads a time without a zone, and returns that reading of the local clock as if it were UTC. A
// missing date or year is the last one at which the reading has passed.
func parseWall(s string, now time.Time) (time.Time, bool) {
	if wall, ok := parseFirst(s, time.DateTime, "2006-01-02 15:04"); ok {
		return wall, true
	}
	if t, err := time.Parse(time.Stamp, s); err == nil { // "Jan _2 15:04:05", as in the journal
		wall := t.AddDate(now.Year(), 0, 0)
		if isAhead(wall, now) {
			wall = t.AddDate(now.Year()-1, 0, 0)
		}
		return wall, wall.Day() == t.Day() // February 29 is not March 1
	}
	day, clock, named := strings.Cut(s, " ")
	if !named {
		clock = s
	}
	t, ok := parseFirst(clock, time.TimeOnly, "15:04")
	wall := t.AddDate(now.Year(), int(now.Month())-1, now.Day()-1)
	if day == "yesterday" || !named && isAhead(wall, now) {
		return wall.AddDate(0, 0, -1), ok
	}
	return wall, ok && (!named || day == "today")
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

// resolveWall returns the one moment that a reading of the local clock means. It does not guess: the later of
// two can be after the accident.
func resolveWall(text string, wall, now time.Time) (time.Time, error) {
	var problem, hint string
	clock, today := strings.CutPrefix(text, "today ")
	switch all := wallMoments(wall, now.Location()); {
	case len(all) == 0:
		problem, hint = "does not exist in local time: the clocks were set forward", WhenHint
	case len(all) == 2 && !all[1].After(now):
		problem = "is ambiguous in local time: the clocks were set back"
		hint = fmt.Sprintf("pass %s for the earlier moment, or %s for the later one",
			all[0].Format(time.RFC3339Nano), all[1].Format(time.RFC3339Nano))
	case today && all[0].After(now):
		problem = "lies in the future: the local time is " + now.Format("15:04 MST")
		hint = fmt.Sprintf("did you mean %q?", "yesterday "+clock)
	default:
		return all[0], nil
	}
	return time.Time{}, fail.New(fail.Usage, fmt.Errorf("time %q %s", text, problem), hint)
}

// spoken are the units of "10 minutes ago". Months and years have no fixed length.
var spoken = map[string]time.Duration{
	"second": time.Second, "sec": time.Second, "s": time.Second,
	"minute": time.Minute, "min": time.Minute, "m": time.Minute,
	"hour": time.Hour, "hr": time.Hour, "h": time.Hour,
	"day": 24 * time.Hour, "d": 24 * time.Hour, "week": 7 * 24 * time.Hour, "w": 7 * 24 * time.Hour,
}

var spokenPart = regexp.MustCompile(`^(\d{1,6}|an?|one) ?(ms|[a-z]+?)s?(?:,? and |, | |$)`)

// parseBack reads a distance into the past: -15m, -1d12h, 15m ago, 1 hour 30 minutes ago.
func parseBack(s string) (time.Duration, error) {
	short, back := strings.CutPrefix(s, "-")
	long, ago := strings.CutSuffix(strings.ToLower(s), " ago")
	switch d, err := config.ParseDuration(short); {
	case s == "now":
		return 0, nil
	case back && err == nil, err == nil && d == 0:
		return time.Duration(d), nil
	case err == nil:
		return 0, fmt.Errorf("lies in the future (%s ago is -%s)", s, s)
	case !ago:
		return 0, errors.New("not a time")
	}
	if d, err := config.ParseDuration(long); err == nil {
		return time.Duration(d), nil
	}
	total := time.Duration(0)
	for long != "" {
		m := spokenPart.FindStringSubmatch(long)
		if m == nil || spoken[m[2]] == 0 {
			return 0, fmt.Errorf("%q is not a duration", long)
		}
		n, err := strconv.Atoi(m[1])
		if err != nil {
			n = 1 // a, an, one
		}
		if time.Duration(n) > (math.MaxInt64-total)/spoken[m[2]] {
			return 0, errors.New("too long ago")
		}
		total += time.Duration(n) * spoken[m[2]]
		long = long[len(m[0]):]
	}
	if total <= 0 {
		return 0, errors.New("not a time")
	}
	return total, nil
}

// Seconds is the value of a flag that takes a duration. A number without a unit is in seconds.
type Seconds time.Duration

// Set implements flag.Value.
func (d *Seconds) Set(text string) error {
	if n, err := strconv.ParseFloat(text, 64); err == nil && n >= 0 && n < 1e9 {
		*d = Seconds(n * float64(time.Second))
		return nil
	}
	if rest, negative := strings.CutPrefix(text, "-"); negative && rest != "" {
		return fmt.Errorf("%q is negative", text)
	}
	parsed, err := config.ParseDuration(text)
	*d = Seconds(parsed)
	return err
}

// String implements flag.Value.
func (d *Seconds) String() string { return time.Duration(*d).String() }
