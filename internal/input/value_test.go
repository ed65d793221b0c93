package input

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// checkAll expects each text to have the value of its key, or an error with the words after "!".
func checkAll[T any](t *testing.T, parse func(string) (T, error), cases map[string][]string) {
	t.Helper()
	for want, texts := range cases {
		cause, refused := strings.CutPrefix(want, "!")
		for _, text := range texts {
			got, err := parse(text)
			if refused != (err != nil) || refused && !strings.Contains(err.Error(), cause) ||
				!refused && fmt.Sprint(got) != want {
				t.Errorf("%q: got %v (%v), want %s", text, got, err, want)
			}
		}
	}
}

// timeIn reads times on a machine in a zone, at 10:00 UTC on Monday, 28 December 2026.
func timeIn(t *testing.T, name string) func(string) (string, error) {
	zone, err := LoadZone(name)
	if err != nil {
		t.Fatal(err)
	}
	return func(text string) (string, error) {
		at, err := ParseTime(text, time.Date(2026, 12, 28, 10, 0, 0, 0, time.UTC).In(zone))
		return at.UTC().Format(time.RFC3339Nano), err
	}
}

func TestTimes(t *testing.T) {
	checkAll(t, timeIn(t, "Europe/Berlin"), map[string][]string{
		"2026-12-27T13:30:00Z": {
			"Sun Dec 27 14:30:00 CET 2026", "Sun Dec 27 02:30:00 PM CET 2026", "Sun 27 Dec 2026 08:30:00 AM EST",
			"Sun Dec 27 17:30:00 +04 2026", "Sun Dec 27 14:30:00 2026", "Sun Dec 27 14:30:00 2026 +0100",
			"Sun 2026-12-27 14:30:00 CET", "since Sun 2026-12-27 13:30:00 UTC; 1 day 2h ago",
			"Sun, 27 Dec 2026 19:15:00 +0545", "Sun, 27 Dec 2026 13:30:00 GMT", `"2026-12-27T13:30:00Z",`,
			"2026-12-27 13:30:00 +0000 UTC", "2026-12-27 21:30:00 +0800 CST m=+0.01", "2026-12-27 17:30:00 +0400 +04",
			"2026-12-27 14:30 +01:00", "2026-12-27 14:30 cet", "2026-12-27t13:30z", "2026-12-27 15:30 UTC+2",
			"2026-12-27 08:30 America/New_York", "2026/12/27 14:30:00", "27.12.2026 14:30", "Dec 27 14:30",
			"12/27/2026, 2:30:00\u202fPM", "December 27th, 2026 at 2:30 p.m.", "[27/Dec/2026:14:30:00 +0100]",
			"Sun Dec 27 2026 14:30:00 GMT+0100 (Central European Standard Time)",
			"20261227T133000Z", "2026-12-27_14-30-00", "13:30 UTC", "Yesterday 2:30pm", "14:30 yesterday",
			"1798378200", "@1798378200", "-20h 30min", "now-20.5h", "20h 30min ago",
		},
		"2026-12-27T13:30:00.25Z": {
			"2026-12-27T14:30:00.250+0100", "2026-12-27T14:30:00,250000000+01:00", "2026-12-27 14:30:00.250000",
			"Dec 27 14:30:00.250000", "E1227 14:30:00.250000", "1798378200.25", "1798378200250", "1798378200250000",
		},
		"2026-12-26T23:00:00Z": {"2026-12-27", "20261227", "yesterday", "Dec 27", "27-Dec-2026", "Dec 27 12am"},
		"2026-12-27T11:00:00Z": {"Dec 27 12:00 PM", "yesterday noon"},
		"2026-12-28T09:30:00Z": {"09:30 UTC", "23:30 -10:00", "-30min"},
		"2026-10-25T00:30:00Z": {"2026-10-25 02:30 CEST"},
		"2026-10-25T01:30:00Z": {"2026-10-25 02:30 CET"},

		"!CST is ambiguous: write -06:00 or +08:00": {"Sun Dec 27 14:30:00 CST 2026"},
		"!write 2026-01-02 or 2026-02-01":           {"01/02/2026", "1.2.2026 14:30"},
		"!is ambiguous":                             {"26-12-27", "14:30 IST", "2026-07-01 14:30 CET", "-1M"},
		"!is a Sunday, not a Monday":                {"Mon 2026-12-27 14:30"},
		"!unknown time zone":                        {"14:30 XYZ"},
		"!does not match the offset":                {"14:30 +0100 UTC"},
		"!no such date":                             {"2026-02-30", "13/13/2026", "2026-00-10"},
		"!is a range":                               {"09:00-10:00"},
		"!in the future":                            {"2026122714", "15 min"},
		"!needs a date":                             {"Sunday 14:30"},
		"!not a time": {
			"1234", "123456", "Dec 2026", "Dec 27 14", "Dec 27 1430", "2026-12-27 1430", "2026-12-27-14:00", "14:30 15:30",
			"13:30 pm", "14:305", "Dec 14:3027", "14:30 -15m", "yesterday Dec 27", "UTC", "So 27. Dez 14:30",
		},
	})
	checkAll(t, timeIn(t, "Asia/Shanghai"), map[string][]string{
		"2026-12-27T13:30:00Z": {"Sun Dec 27 21:30:00 CST 2026", "14:30 CET"},
	})
}

// TestZoneAbbreviations compares the table with the time zone database.
func TestZoneAbbreviations(t *testing.T) {
	for name := range strings.FieldsSeq(`europe/lisbon europe/london EUROPE/ATHENS europe/moscow africa/lagos
		africa/maputo africa/nairobi asia/karachi asia/jakarta asia/tokyo australia/adelaide australia/sydney
		pacific/auckland america/st_johns america/halifax us/eastern us/mountain us/alaska utc etc/utc`) {
		zone, err := LoadZone(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, month := range []time.Month{time.January, time.July} {
			at := time.Date(2026, month, 5, 1, 2, 3, 0, zone)
			checkAll(t, timeIn(t, "UTC"), map[string][]string{at.UTC().Format(time.RFC3339): {at.Format(time.UnixDate)}})
		}
	}
}

func TestDurations(t *testing.T) {
	checkAll(t, ParseDuration, map[string][]string{
		"168h0m0s":       {"7 days", "7D", "a week", "P7D", "6d 24h", " 1 wk", "07d"},
		"30m0s":          {"30min", "30 Minutes", "0.5 hours", "PT30M", "1800 secs"},
		"36h0m0s":        {"1.5d", "1 day, 12 hours", "P1DT12H"},
		"240h0m0s":       {"010d"},
		"26h24m0s":       {"1.1d"},
		"8760h0m0s":      {"1y", "1 year"},
		"3h6m0s":         {"6m3h"},
		"0s":             {"0", "0d"},
		"!ambiguous":     {"6M", "1y6m", "2m15d"},
		"!months differ": {"6mo", "1 month", "P1M"},
		"!too long":      {"300y", "200y200y"},
		"!invalid":       {"", "P", "5", "1,5d", "1h30", "-1d", "1:30", "days"},
	})
}

func TestSizes(t *testing.T) {
	checkAll(t, ParseSize, map[string][]string{
		"8388608":    {"8Mi", "8M", "8388608", "8 MiB", "8.0\u00a0MiB", "8mib", "8192k", "8388608 bytes"},
		"1500000000": {"1.5GB", "1500 mb"},
		"!bits":      {"8Mb"},
		"!invalid":   {"8", "1,5G", "8 Mbit", "0G", "9999999999T"},
	})
}
