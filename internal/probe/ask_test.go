package probe

import "testing"

// TestAlarms parses alarms as different versions of protobuf print them.
func TestAlarms(t *testing.T) {
	got, rest := parseAlarms([]string{
		"etcdserver: no leader", "memberID:7 alarm:CORRUPT ",
		"memberID:8  alarm:NOSPACE", "alarm:CORRUPT ",
	})
	want := []Alarm{{7, "CORRUPT"}, {8, "NOSPACE"}, {0, "CORRUPT"}}
	if len(got) != len(want) || got[0] != want[0] || got[1] != want[1] || got[2] != want[2] ||
		len(rest) != 1 || rest[0] != "etcdserver: no leader" {
		t.Errorf("got %v and %q, want %v", got, rest, want)
	}
}
