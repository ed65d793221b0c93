package input_test

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/input"
)

func TestScheduleSpellings(t *testing.T) {
	for typed, want := range map[string]string{
		"0 3 * * 7": "0 3 * * 0", "0 3 * * 1-7": "0 3 * * 1,2,3,4,5,6,0", "7 7 7 7 7 3,7": "7 7 7 7 7 3,0",
		"0 3 * * SAT-SUN": "0 3 * * 6,0", "0 3 * * 1-7/2": "0 3 * * 1,3,5,0", "0 3 * * 2-7/2": "0 3 * * 2,4,6",
		"0 3 * * */7": "0 3 * * */7", "0 3 * * 0-sun": "0 3 * * 0-sun", "@every 90m": "@every 90m",
		"@every 1d": "@every 24h", "6h": "@every 6h", "every 30 minutes": "@every 30m", "every hour": "@every 1h",
		"70s": "@every 1m10s", "daily": "@daily", "@Weekly": "@weekly", "Off": input.ScheduleNever, "NEVER": input.ScheduleNever,
	} {
		if got := mustParse(t, typed, "UTC").String(); got != want {
			t.Errorf("%q is read as %q, want %q", typed, got, want)
		}
	}
	for typed, cause := range map[string]string{
		"0 0 3 ? * 7": "Saturday in Quartz", "*-*-* 02:30:00": "needs cron fields", "1 month": "months differ",
	} {
		if _, err := input.ParseSchedule(typed, time.UTC); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: got %v, want %q", typed, err, cause)
		}
	}
}
