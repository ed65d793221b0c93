package command

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

// TestParseWhen checks that --to-time accepts times as printed by `backup list`, as spoken, and as pasted
// from a log.
func TestParseWhen(t *testing.T) {
	zone := time.FixedZone("CET", 3600)
	now := time.Date(2026, 3, 4, 12, 30, 0, 0, zone)
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	for in, want := range map[string]time.Time{
		// Tables show whole seconds.
		term.Time(ago(time.Hour)):          ago(time.Hour).Add(999 * time.Millisecond),
		term.Time(now):                     now,
		"2026-03-04T10:00:00Z":             time.Date(2026, 3, 4, 10, 0, 0, 0, time.UTC),
		"2026-03-04T11:00:00.5+01:00":      time.Date(2026, 3, 4, 10, 0, 0, 5e8, time.UTC),
		"2026-03-04 10:00:00.25Z":          time.Date(2026, 3, 4, 10, 0, 0, 25e7, time.UTC),
		"2026-03-04 10:00:00 UTC":          time.Date(2026, 3, 4, 10, 0, 0, 0, time.UTC),
		"2026-03-04 11:00:00 +0100":        time.Date(2026, 3, 4, 10, 0, 0, 0, time.UTC),
		"2026-03-04 11:00:00":              time.Date(2026, 3, 4, 10, 0, 0, 0, time.UTC),
		"2026-03-04T11:00":                 time.Date(2026, 3, 4, 10, 0, 0, 0, time.UTC),
		"2026-03-04 11:00":                 time.Date(2026, 3, 4, 10, 0, 0, 0, time.UTC),
		"11:00":                            time.Date(2026, 3, 4, 10, 0, 0, 0, time.UTC),
		"12:30:01":                         time.Date(2026, 3, 3, 11, 30, 1, 0, time.UTC),
		"today 11:00":                      ago(90 * time.Minute),
		"yesterday 23:00":                  ago(13*time.Hour + 30*time.Minute),
		"yesterday 11:00":                  time.Date(2026, 3, 3, 10, 0, 0, 0, time.UTC),
		"Mar  4 11:00:01":                  time.Date(2026, 3, 4, 10, 0, 1, 0, time.UTC),
		"Dec 31 23:00:00":                  time.Date(2025, 12, 31, 22, 0, 0, 0, time.UTC),
		"-15m":                             ago(15 * time.Minute),
		"-1d12h":                           ago(36 * time.Hour),
		"-0s":                              now,
		"0s":                               now,
		"500 ms ago":                       ago(500 * time.Millisecond),
		"now":                              now,
		"15m ago":                          ago(15 * time.Minute),
		"10 minutes ago":                   ago(10 * time.Minute),
		"10 min ago":                       ago(10 * time.Minute),
		"an hour ago":                      ago(time.Hour),
		"1 hour 30 minutes ago":            ago(90 * time.Minute),
		"2 days, 3 hours and 1 minute ago": ago(51*time.Hour + time.Minute),
		"2 days, and 3 hours ago":          ago(51 * time.Hour),
		"1 hour and 2 days ago":            ago(49 * time.Hour),
		"1 week ago":                       ago(7 * 24 * time.Hour),
	} {
		if got, err := ParseWhen(in, now); err != nil || !got.Equal(want) {
			t.Errorf("%q: got %v (%v), want %v", in, got, err, want)
		}
	}
	for _, in := range []string{
		"", "15m", "+1h", "ago", "10 ago", "10 months ago",
		"in 5 minutes", "1 30 minutes ago", "2026-13-04 10:00", "25:00", "--5m",
		"today 23:00", "tomorrow 11:00", "Feb 29 10:00:00", "30501 weeks ago", "-", " ago",
	} {
		if got, err := ParseWhen(in, now); fail.ExitCode(err) != fail.Usage || fail.AdviceOf(err).IsZero() {
			t.Errorf("%q: got %v (%v), want wrong usage", in, got, err)
		}
	}
}

// TestDaylightSaving checks that a local time is refused if it has passed twice or never, in every spelling.
func TestDaylightSaving(t *testing.T) {
	const berlin, autumn, spring = "Europe/Berlin", "2026-10-25T09:00:00Z", "2026-03-29T09:00:00Z"
	const both = "pass 2026-10-25T02:30:00+02:00 for the earlier moment, or 2026-10-25T02:30:00+01:00"
	for _, c := range []struct{ zone, now, text, want string }{
		{berlin, autumn, "2026-10-25 02:30", both},
		{berlin, autumn, "02:30", both},
		{berlin, autumn, "today 02:30", both},
		{berlin, autumn, "Oct 25 02:30:00", both},
		{berlin, "2026-10-26T00:00:00Z", "yesterday 02:30", both},
		{berlin, autumn, "2026-10-25T02:30:00+02:00", "2026-10-25T00:30:00Z"},
		{berlin, autumn, "01:59", "2026-10-24T23:59:00Z"},
		{berlin, autumn, "03:00", "2026-10-25T02:00:00Z"},
		{berlin, "2026-10-25T01:10:00Z", "02:30", "2026-10-25T00:30:00Z"}, // it has passed only once
		{berlin, spring, "2026-03-29 02:30", "does not exist"},
		{berlin, spring, "02:30", "does not exist"},
		{berlin, "2026-03-29T00:00:00Z", "02:30", "2026-03-28T01:30:00Z"},
		{"America/New_York", "2026-11-02T00:00:00Z", "01:30", "is ambiguous"},
		{"Australia/Lord_Howe", autumn, "2026-04-05 01:45", "is ambiguous"},
	} {
		zone, err := time.LoadLocation(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		now, _ := time.Parse(time.RFC3339, c.now)
		at, err := ParseWhen(c.text, now.In(zone))
		got := at.UTC().Format(time.RFC3339)
		if fail.ExitCode(err) == fail.Usage {
			got = err.Error() + "; " + fail.AdviceOf(err).String()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q at %s: got %s, want %s", c.text, c.now, got, c.want)
		}
	}
}

// TestSeconds checks that a plain number is in seconds, for every flag that takes a duration.
func TestSeconds(t *testing.T) {
	for in, want := range map[string]time.Duration{
		"5": 5 * time.Second, "0": 0,
		"0.5": 500 * time.Millisecond, "5s": 5 * time.Second, "30m": 30 * time.Minute, "1d": 24 * time.Hour,
	} {
		var d Seconds
		if err := d.Set(in); err != nil || time.Duration(d) != want {
			t.Errorf("%q: got %v (%v), want %v", in, time.Duration(d), err, want)
		}
	}
	for _, in := range []string{"", "-5", "-5s", "five", "5x", "NaN", "Inf"} {
		if err := new(Seconds).Set(in); err == nil {
			t.Errorf("%q is accepted", in)
		}
	}
}
