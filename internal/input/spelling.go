package input

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	descriptors = []string{"hourly", "daily", "midnight", "weekly", "monthly", "yearly", "annually"}
	weekdays    = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}
	// untilSunday matches a range of weekdays that ends with Sunday, and its step.
	untilSunday = regexp.MustCompile(`^([0-7]|mon|tue|wed|thu|fri|sat)-(?:7|sun)(?:/([1-7]))?$`)
)

// respellSchedule returns a schedule as package cron and all releases read it. One that they read stays unchanged.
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
