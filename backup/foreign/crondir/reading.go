package crondir

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// A notation is a way to write a date.
type notation int

const (
	unixTime notation = iota
	yearFirst
	dayFirst
	monthFirst
)

const (
	months = `(?i:jan(?:uary)?|feb(?:ruary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?|` +
		`sep(?:t|tember)?|oct(?:ober)?|(?:nov|dec)(?:ember)?)`
	// clock ends a date. Its groups are the hour, the minute, the second and the zone.
	clock = `(?:[-_T /.]{0,3}([0-2]\d)[-_:.h]?([0-5]\d)(?:[-_:.m]?([0-5]\d))?(?:[.,]\d{3,9})?` +
		`(Z|[-_ ]?UTC|\+[01]\d:?[0-5]\d|-[01]\d:[0-5]\d%s)?|\d\d)?(?:\D|$)`
)

var (
	// epoch matches the seconds since 1970 that k3s and `date +%s` write.
	epoch = regexp.MustCompile(`(?:^|\D)(1[4-9]\d{8})(?:\D|$)`)
	// Both patterns have the same groups: three fields with two separators between them, and the clock.
	beginsWithYear = regexp.MustCompile(`(?:^|\D)(20\d\d)([-_./]?)(0[1-9]|1[0-2])([-_./]?)([0-3]\d)` +
		fmt.Sprintf(clock, ""))
	endsWithYear = regexp.MustCompile(`(?:^|\D)(\d\d?|` + months + `)([-_./ ]?)(\d\d?|` + months +
		`)(,?[-_./ ]?)(20(?:1[4-9]|[2-9]\d))` + fmt.Sprintf(clock, `|[-_ ]?(?i:[ap]m)\b|[-_ ]?[AP]M`))
	// clockBeforeYear matches "Jul_28_06_25_01_2026", and shortYear "28-07-26-2026", which may end with 20:26.
	clockBeforeYear = regexp.MustCompile(months + `\D+\d\d?(\D\d\d){3}\D\d{4}$`)
	shortYear       = regexp.MustCompile(`(^|\D)\d\d\D\d\d\D(1[4-9]|2\d)\D\d{4}$`)
	numberedWord    = regexp.MustCompile(`\pL\d+\D$`) // as in "master1-"
	number          = regexp.MustCompile(`\d+`)
)

// A reading is one way to understand the date in a name.
type reading struct {
	notation notation
	at       time.Time
	hasTime  bool
	// series is the name up to the end of the year, without its numbers. One job's files share a series.
	series string
}

// A match is a date as it is written.
type match struct {
	groups []string
	// start is the offset of the first field, and yearEnd the offset after the year.
	start, yearEnd int
}

func findLast(pattern *regexp.Regexp, name string, yearGroup int) (m match) {
	for _, at := range pattern.FindAllStringSubmatchIndex(name, -1) {
		m = match{start: at[2], yearEnd: at[2*yearGroup+1]}
		for pair := range slices.Chunk(at, 2) {
			m.groups = append(m.groups, name[max(pair[0], 0):max(pair[1], 0)])
		}
	}
	return m
}

// isUniform reports whether both separators are the same. The name of a month needs no separators.
func (m match) isUniform() bool {
	return m.groups[2] == m.groups[4] || strings.Trim(m.groups[1]+m.groups[3], "0123456789") != ""
}

// read returns no reading for a day that does not exist.
func (m match) read(name string, n notation, year, month, day string, local *time.Location) []reading {
	g, layout := m.groups, "2006 1 2"
	if len(month) > 2 {
		layout, month = "2006 Jan 2", month[:3]
	}
	date, zone := year+" "+month+" "+day, strings.ToUpper(strings.TrimLeft(g[9], "_ "))
	clockLayout, text := " 150405", " "+g[6]+g[7]+cmp.Or(g[8], "00")
	switch {
	case zone == "Z" || strings.HasSuffix(zone, "UTC"):
		clockLayout, text = " 150405Z0700", text+"Z"
	case strings.HasSuffix(zone, "M"):
		clockLayout, text = " 030405PM", text+strings.TrimPrefix(zone, "-")
	case zone != "":
		clockLayout, text = " 150405Z0700", text+strings.ReplaceAll(zone, ":", "")
	}
	at, err := time.ParseInLocation(layout+clockLayout, date+text, local)
	hasTime := err == nil
	if !hasTime {
		if at, err = time.ParseInLocation(layout, date, local); err != nil {
			return nil
		}
	}
	return []reading{{n, at, hasTime, number.ReplaceAllString(name[:m.yearEnd], "0")}}
}

// readYearFirst reads a Unix time, or else a date that begins with its year, as releases up to 0.5 did.
func readYearFirst(name string, local *time.Location) ([]reading, match) {
	if m := findLast(epoch, name, 1); m.groups != nil {
		seconds, _ := strconv.ParseInt(m.groups[1], 10, 64) // ten digits
		return []reading{{unixTime, time.Unix(seconds, 0), true, number.ReplaceAllString(name[:m.yearEnd], "0")}}, m
	}
	m := findLast(beginsWithYear, name, 1)
	if m.groups == nil {
		return nil, m
	}
	return m.read(name, yearFirst, m.groups[1], m.groups[3], m.groups[5], local), m
}

func readYearLast(name string, local *time.Location) ([]reading, match) {
	m := findLast(endsWithYear, name, 5)
	if m.groups != nil && m.groups[4] == "" && !m.isUniform() { // "0-12202025" has no year 2020
		end := m.start + len(m.groups[1])
		m = findLast(endsWithYear, strings.Repeat("x", end)+name[end:], 5)
	}
	g := m.groups
	if g == nil || g[2] == "" && len(g[1]+g[3]) < 4 { // "1122026" has no fields
		return nil, m
	}
	return append(m.read(name, dayFirst, g[5], g[3], g[1], local),
		m.read(name, monthFirst, g[5], g[1], g[3], local)...), m
}

// readName returns what a name is likely to mean, and what else it could mean. In "28-07-2026-06-25" and
// "10-0-11-12-2026-06-25", the year can end a date as well as begin one.
func readName(name string, local *time.Location) (likely, unlikely []reading) {
	first, f := readYearFirst(name, local)
	last, l := readYearLast(name, local)
	before := name[:l.start]
	endsWord := strings.TrimRightFunc(before, unicode.IsLetter) != before // as "mar" in "weimar-01-2026"
	if last == nil || endsWord && unicode.IsLower(rune(name[l.start])) ||
		clockBeforeYear.MatchString(name[:l.yearEnd]) {
		return first, nil
	}
	// numbers counts the fields that lead up to the day and month, such as the four of an address.
	numbers := len(number.FindAllString(before[len(strings.TrimRight(before, "0123456789"+l.groups[2])):], -1))
	isClock := numbers != 0 && numbers != 4 && !last[0].hasTime && shortYear.MatchString(name[:l.yearEnd])
	switch {
	case first == nil && (!l.isUniform() || isClock):
		return nil, last
	case first == nil:
		return last, nil
	case first[0].notation == unixTime && f.start == l.start: // "1507202606" ends with an hour
		return append(first, last...), nil
	case f.yearEnd != l.yearEnd: // the date of a directory yields to a date below the directory
		if first[0].notation == yearFirst && f.start < l.start && strings.HasSuffix(before, "/") &&
			l.isUniform() && l.groups[2] != "/" {
			return last, nil
		}
		return first, nil
	case l.isUniform() && !f.isUniform():
		return last, first
	case f.isUniform() && !l.isUniform(), first[0].hasTime, numbers == 2, len(l.groups[1]+l.groups[3]) < 4:
		return first, filter(last, func(r reading) bool { return r.hasTime })
	case l.isUniform() && !endsWord && (numbers == 0 || numberedWord.MatchString(before)):
		return last, first
	}
	return append(first, last...), nil
}
