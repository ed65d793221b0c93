package input

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A stamp is a written time. Programs differ in the order of its parts much more than in their form, so it is
// read part by part instead of by layouts.
type stamp struct {
	parts               stampPart
	year, day, daysBack int
	month               time.Month
	weekday             time.Weekday
	clock, offset       time.Duration
	zone                string
}

type stampPart uint

const (
	yearPart stampPart = 1 << iota
	monthPart
	dayPart
	weekdayPart
	relativePart // today or yesterday
	clockPart
	offsetPart
	zonePart

	dateParts = yearPart | monthPart | dayPart
)

func (st *stamp) has(p stampPart) bool { return st.parts&p != 0 }

// add notes that parts were read, each of which can appear once.
func (st *stamp) add(p stampPart) error {
	if st.has(p) {
		return errNoTime
	}
	st.parts |= p
	return nil
}

// respellings separate the parts that some programs join.
var respellings = []struct {
	form *regexp.Regexp
	as   string
}{
	// in names of files: 20261227T143000Z, 2026-12-27_14-30-00
	{regexp.MustCompile(`^(20\d\d)-?(\d\d)-?(\d\d)[T_-]?(\d\d)-?(\d\d)-?(\d\d)($|[Z.+ ])`), "$1-$2-$3 $4:$5:$6$7"},
	{regexp.MustCompile(`^(20\d\d)(\d\d)(\d\d)($| )`), "$1-$2-$3$4"},
	// in access logs: 27/Dec/2026:14:30:00
	{regexp.MustCompile(`^(\d\d?)[/-]([A-Za-z]{3})[/-](\d{4})(:|\b)`), "$1 $2 $3 "},
}

// stampForms are tried in this order.
var stampForms = []struct {
	form *regexp.Regexp
	read func(*stamp, []string) error
}{
	{regexp.MustCompile(`^(\d{4})[-/.](\d\d?)[-/.](\d\d?)(?:[Tt_]|\b)`), (*stamp).readDate},
	{regexp.MustCompile(`^(\d\d?)[-/.](\d\d?)[-/.](\d{4}|\d\d)\b`), (*stamp).readYearLast},
	{regexp.MustCompile(`^[IWEF](\d\d)(\d\d) `), (*stamp).readKlogDate},
	{regexp.MustCompile(`(?i)^(\d\d?)(?::(\d\d)(?::(\d\d)(?:[.,](\d+))?)?)? ?([ap])\.?m\b\.?`), (*stamp).readClock},
	{regexp.MustCompile(`^(\d\d?):(\d\d+)(?::(\d\d+)(?:[.,](\d+))?)?()`), (*stamp).readClock},
	{regexp.MustCompile(`(?i)^(?:UTC|GMT)?([+-])(\d\d?)(?::?([0-5]\d))?\b(?: \([a-z ]+\))?`), (*stamp).readOffset},
	{regexp.MustCompile(`^(\d{4}|\d\d?)(?:st|nd|rd|th)?\b`), (*stamp).readNumber},
	{regexp.MustCompile(`^[A-Za-z]+(?:/[\w/+-]+)?`), (*stamp).readWord},
}

// clockRange matches 09:00-10:00, whose end would pass for an offset.
var clockRange = regexp.MustCompile(`(?i)^(today |yesterday )?\d\d?:\d\d-\d\d?:\d\d$`)

func scanStamp(s string) (st *stamp, err error) {
	if clockRange.MatchString(s) {
		return nil, errors.New("is a range: pass one moment")
	}
	for _, r := range respellings {
		s = r.form.ReplaceAllString(s, r.as)
	}
	for st = new(stamp); s != ""; s = strings.TrimLeft(s, ", ") {
		if s, err = st.readPart(s); err != nil {
			return nil, err
		}
	}
	switch date := st.parts & (dateParts | relativePart); {
	case date == dateParts, date == monthPart|dayPart, date == relativePart:
	case date == 0 && st.has(weekdayPart):
		return nil, errors.New("a weekday needs a date")
	case date != 0 || !st.has(clockPart):
		return nil, errNoTime
	}
	return st, nil
}

// readPart reads the beginning of s, and returns the rest.
func (st *stamp) readPart(s string) (string, error) {
	for _, f := range stampForms {
		if m := f.form.FindStringSubmatch(s); m != nil {
			return s[len(m[0]):], f.read(st, m)
		}
	}
	return "", errNoTime
}

func (st *stamp) readDate(m []string) error {
	st.year, st.month, st.day = number(m[1]), time.Month(number(m[2])), number(m[3])
	return st.add(dateParts)
}

func (st *stamp) readYearLast(m []string) error {
	a, b := number(m[1]), number(m[2])
	switch {
	case len(m[3]) == 2:
		return fmt.Errorf("the date %s is ambiguous: write it as YYYY-MM-DD", m[0])
	case a != b && max(a, b) <= 12:
		return fmt.Errorf("the date %s is ambiguous: write %s-%02d-%02d or %[2]s-%02[4]d-%02[3]d", m[0], m[3], a, b)
	}
	st.year, st.month, st.day = number(m[3]), time.Month(min(a, b)), max(a, b)
	return st.add(dateParts)
}

// readKlogDate reads the I1227 that begins a line of a Kubernetes log.
func (st *stamp) readKlogDate(m []string) error {
	st.month, st.day = time.Month(number(m[1])), number(m[2])
	return st.add(monthPart | dayPart)
}

func (st *stamp) readClock(m []string) error {
	hour, minute, second, half := number(m[1]), number(m[2]), number(m[3]), strings.ToLower(m[5])
	if hour > 23 || minute > 59 || second > 59 || len(m[2]+m[3]) > 4 || half != "" && (hour < 1 || hour > 12) {
		return fmt.Errorf("%s is not a time of day", m[0])
	}
	switch half {
	case "a":
		hour %= 12
	case "p":
		hour = hour%12 + 12
	}
	st.clock = time.Duration(hour*3600+minute*60+second)*time.Second + nanoseconds(m[4])
	return st.add(clockPart)
}

func (st *stamp) readOffset(m []string) error {
	offset := time.Duration(number(m[2])*60+number(m[3])) * time.Minute
	if m[1] == "-" {
		offset = -offset
	}
	// Go prints the offset twice for a zone without a name.
	if !st.has(clockPart) || offset.Abs() > day || st.has(offsetPart) && offset != st.offset {
		return errNoTime
	}
	st.offset, st.parts = offset, st.parts|offsetPart
	return nil
}

func (st *stamp) readNumber(m []string) error {
	if len(m[1]) <= 2 {
		st.day = number(m[1])
		return st.add(dayPart)
	}
	if st.year = number(m[1]); st.year < 1970 { // "Dec 27 1430"
		return errNoTime
	}
	return st.add(yearPart)
}

func (st *stamp) readWord(m []string) error {
	word := strings.ToLower(m[0])
	names := func(full string) bool { return len(word) > 2 && strings.HasPrefix(strings.ToLower(full), word) }
	for month := time.January; month <= time.December; month++ {
		if names(month.String()) {
			st.month = month
			return st.add(monthPart)
		}
	}
	for weekday := time.Sunday; weekday <= time.Saturday; weekday++ {
		if names(weekday.String()) {
			st.weekday = weekday
			return st.add(weekdayPart)
		}
	}
	switch word {
	case "at":
		return nil
	case "yesterday":
		st.daysBack = 1
		return st.add(relativePart)
	case "today":
		return st.add(relativePart)
	case "noon":
		st.clock = 12 * time.Hour
		return st.add(clockPart)
	}
	if !st.has(clockPart | yearPart | relativePart) {
		return fmt.Errorf("%w: unknown word %q", errNoTime, m[0])
	}
	st.zone = m[0]
	return st.add(zonePart)
}

// number returns the value of digits; 0 without any.
func number(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}

// nanoseconds returns the value of the digits that follow the point of a second.
func nanoseconds(digits string) time.Duration {
	return time.Duration(number((digits + "000000000")[:9]))
}
