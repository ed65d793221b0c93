package input

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // for hosts without zone files

	"github.com/robfig/cron/v3"
)

// ScheduleNever is the text of a disabled schedule.
const ScheduleNever = "never"

// minInterval limits @every: a tick costs a listing of the store.
const minInterval = time.Second

// scheduleHorizon is how far Next and Last search. The rarest useful tick is 29 February.
const scheduleHorizon = 5 * 366 * 24 * time.Hour

// cronParser accepts the fields of crontab(5), optional seconds before them, and descriptors such as @daily.
var cronParser = cron.NewParser(
	cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)

// Schedule is a parsed schedule. The zero value never ticks.
type Schedule struct {
	text  string
	every time.Duration // of @every
	spec  *cron.SpecSchedule
	loc   *time.Location
}

// ParseSchedule parses five cron fields (six with seconds first), a descriptor such as @daily or @every 5m,
// an interval, or "never". The fields are local time in loc. A schedule without a tick in five years is an
// error.
func ParseSchedule(text string, loc *time.Location) (Schedule, error) {
	s := Schedule{text: strings.TrimSpace(text), loc: loc}
	switch {
	case s.text == "":
		return Schedule{}, errors.New("schedule is empty: want cron fields, @daily, @every 6h, or never")
	case strings.Contains(s.text, "TZ="):
		return Schedule{}, errors.New("time zone in schedule: set the field timezone instead")
	}
	respelled, err := respellSchedule(s.text)
	if err != nil {
		return Schedule{}, fmt.Errorf("schedule %q: %w", s.text, err)
	}
	if s.text = respelled; s.text == ScheduleNever {
		return s, nil
	}
	parsed, err := cronParser.Parse(s.text)
	if err != nil {
		return Schedule{}, fmt.Errorf("schedule %q: %w", s.text, err)
	}
	switch p := parsed.(type) {
	case cron.ConstantDelaySchedule:
		return s.parseEvery()
	case *cron.SpecSchedule:
		p.Location = time.UTC // see nextLocal
		s.spec = p
	default:
		return Schedule{}, fmt.Errorf("schedule %q: not supported", s.text)
	}
	if s.spec.Next(time.Unix(0, 0)).IsZero() {
		return Schedule{}, fmt.Errorf("schedule %q never fires: no such date exists", s.text)
	}
	return s, nil
}

// parseEvery parses the duration itself, because cron rounds it.
func (s Schedule) parseEvery() (Schedule, error) {
	d, err := time.ParseDuration(strings.TrimSpace(strings.TrimPrefix(s.text, "@every ")))
	if err != nil {
		return Schedule{}, fmt.Errorf("schedule %q: %w", s.text, err)
	}
	if d < minInterval || d%time.Second != 0 || d > scheduleHorizon {
		return Schedule{}, fmt.Errorf("schedule %q: want whole seconds, at least 1s", s.text)
	}
	s.every = d
	return s, nil
}

// String returns the schedule in a spelling that all releases read.
func (s Schedule) String() string { return s.text }

// IsNever reports whether the schedule has no ticks.
func (s Schedule) IsNever() bool { return s.every == 0 && s.spec == nil }

// Next returns the first tick after t, or the zero time if there is none.
//
// The ticks of @every are multiples of its duration since the Unix epoch. A tick that the clocks skip is due
// when they go forward. A tick whose local time exists twice is due twice.
func (s Schedule) Next(t time.Time) time.Time {
	switch {
	case s.IsNever():
		return time.Time{}
	case s.every > 0:
		return floor(t, s.every).Add(s.every)
	}
	return s.nextLocal(t)
}

// floor returns the last multiple of d since the epoch that is not after t.
func floor(t time.Time, d time.Duration) time.Time {
	step := int64(d / time.Second)
	sec := t.Unix()
	return time.Unix(sec-((sec%step)+step)%step, 0).UTC()
}

// nextLocal searches one period with a constant offset after the other, with local time written as UTC. In a
// real zone, cron omits ticks that the clocks skip, and with them a daily backup.
func (s Schedule) nextLocal(t time.Time) time.Time {
	offset, end := s.periodAt(t)
	for {
		tick := s.spec.Next(t.UTC().Add(offset))
		if tick.IsZero() {
			return tick
		}
		if tick = tick.Add(-offset); end.IsZero() || tick.Before(end) {
			return tick
		}
		nextOffset, nextEnd := s.periodAt(end)
		if tick.Before(end.Add(nextOffset - offset)) {
			return end // the clocks skip it
		}
		t, offset, end = end.Add(-time.Second), nextOffset, nextEnd
	}
}

// periodAt returns the zone's offset at t, and a time after t until which it holds; zero if it never changes.
func (s Schedule) periodAt(t time.Time) (offset time.Duration, end time.Time) {
	t = t.In(s.loc)
	_, seconds := t.Zone()
	// Where a zone is given as a rule, ZoneBounds ends a leap year one day early.
	if _, end = t.ZoneBounds(); !end.IsZero() && !end.After(t) {
		end = floor(t, 24*time.Hour).Add(24 * time.Hour)
	}
	return time.Duration(seconds) * time.Second, end.UTC()
}

// Last returns the newest tick that is not after t, or the zero time if there was none within five years.
func (s Schedule) Last(t time.Time) time.Time {
	switch {
	case s.IsNever():
		return time.Time{}
	case s.every > 0:
		return floor(t, s.every)
	}
	due := func(from time.Time) bool {
		n := s.Next(from)
		return !n.IsZero() && !n.After(t)
	}
	// Next never decreases, so a binary search finds the last second whose next tick is due.
	low, high := t.Add(-scheduleHorizon).Unix(), t.Unix()+1
	if !due(time.Unix(low, 0)) {
		return time.Time{}
	}
	for high-low > 1 {
		mid := low + (high-low)/2
		if due(time.Unix(mid, 0)) {
			low = mid
		} else {
			high = mid
		}
	}
	return s.Next(time.Unix(low, 0))
}

// Interval returns the time between the two ticks that follow t; 0 if there are none.
func (s Schedule) Interval(t time.Time) time.Duration {
	first := s.Next(t)
	if first.IsZero() {
		return 0
	}
	second := s.Next(first)
	if second.IsZero() {
		return 0
	}
	return second.Sub(first)
}

// MaxInterval returns the longest time between two ticks, from the last one before t, over at most 1000 ticks
// or a year. It differs from Interval for schedules such as "0 8-18 * * 1-5", which pause over the weekend.
func (s Schedule) MaxInterval(t time.Time) time.Duration {
	if s.every > 0 {
		return s.every
	}
	var longest time.Duration
	from, until := s.Last(t), t.AddDate(1, 0, 0)
	for range 1000 {
		next := s.Next(from)
		if next.IsZero() {
			break
		}
		if !from.IsZero() {
			longest = max(longest, next.Sub(from))
		}
		if from = next; from.After(until) {
			break
		}
	}
	return longest
}

var (
	descriptors = []string{"hourly", "daily", "midnight", "weekly", "monthly", "yearly", "annually"}
	weekdays    = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}
	// untilSunday matches a range of weekdays that ends with Sunday, and its step.
	untilSunday = regexp.MustCompile(`^([0-7]|mon|tue|wed|thu|fri|sat)-(?:7|sun)(?:/([1-7]))?$`)
)

// respellSchedule returns a schedule as package cron and all releases read it. One that they read stays
// unchanged.
func respellSchedule(text string) (string, error) {
	if _, err := cronParser.Parse(text); err == nil {
		return text, nil
	}
	fields := strings.Fields(text)
	word := strings.ToLower(strings.TrimPrefix(text, "@"))
	switch {
	case slices.Contains([]string{ScheduleNever, "off", "no", "false", "none", "disabled"}, word):
		return ScheduleNever, nil
	case slices.Contains(descriptors, word):
		return "@" + word, nil
	case strings.HasPrefix(word, "every "):
		length := strings.Join(fields[1:], " ")
		if !strings.ContainsAny(length, "0123456789") { // every hour
			length = "1 " + length
		}
		return respellInterval(length)
	case strings.Contains(text, ":"):
		return "", errors.New(`a time of day needs cron fields: 02:30 is "30 2 * * *"`)
	case len(fields) == 5, len(fields) == 6:
		return respellWeekdays(fields)
	case intervalForm.MatchString(text):
		return respellInterval(text)
	}
	return text, nil
}

var intervalForm = regexp.MustCompile(`^[\d.]+ ?[A-Za-z]`)

func respellInterval(length string) (string, error) {
	d, err := ParseDuration(length)
	return "@every " + strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String()), err
}

// respellWeekdays writes Sunday as 0. crontab(5) also has it as 7, at the end of the week.
func respellWeekdays(fields []string) (string, error) {
	last := len(fields) - 1
	if len(fields) == 6 && slices.Contains(fields, "?") && strings.Contains(fields[last], "7") {
		return "", errors.New("weekday 7 is ambiguous: it is Saturday in Quartz; write SAT or SUN")
	}
	var days []string
	for item := range strings.SplitSeq(strings.ToLower(fields[last]), ",") {
		if item == "7" {
			item = "0"
		}
		m := untilSunday.FindStringSubmatch(item)
		if m == nil {
			days = append(days, item)
			continue
		}
		first, err := strconv.Atoi(m[1])
		if err != nil {
			first = slices.Index(weekdays, m[1])
		}
		step, _ := strconv.Atoi(m[2])
		for day := first; day <= 7; day += max(step, 1) {
			days = append(days, strconv.Itoa(day%7))
		}
	}
	return strings.Join(fields[:last], " ") + " " + strings.Join(days, ","), nil
}
