package input_test

import (
	"encoding/binary"
	"testing"
	"time"

	"etcd-steward/internal/input"
)

// ruleZone returns a zone that has only a rule, as those in Go's embedded data have for recent years.
// Debian's zone files list each transition until 2037 instead.
func ruleZone(t *testing.T, rule string) *time.Location {
	t.Helper()
	block := append([]byte("TZif2"), make([]byte, 15)...)
	for _, count := range []uint32{0, 0, 0, 0, 1, 4} { // no transition, one type, one name
		block = binary.BigEndian.AppendUint32(block, count)
	}
	text := string(block) + "\x00\x00\x00\x00\x00\x00LMT\x00"
	loc, err := time.LoadLocationFromTZData(rule, []byte(text+text+"\n"+rule+"\n"))
	if err != nil {
		t.Fatal(err)
	}
	return loc
}

// TestLeapYearInEveryKindOfZone counts the ticks of 2028, and passes its end.
func TestLeapYearInEveryKindOfZone(t *testing.T) {
	for name, rule := range map[string]string{
		"Berlin":                      "CET-1CEST,M3.5.0,M10.5.0/3",
		"New York":                    "EST5EDT,M3.2.0,M11.1.0",
		"Santiago skips midnight":     "<-04>4<-03>,M9.1.6/24,M4.1.6/24",
		"Lord Howe jumps 30 minutes":  "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0",
		"Dublin has a negative shift": "IST-1GMT0,M10.5.0,M3.5.0/1",
	} {
		loc := ruleZone(t, rule)
		for text, want := range map[string]int{
			"@daily": 366, "0 */6 * * *": 4 * 366, "@yearly": 1, "@monthly": 12, "0 5 * * 6": 53,
			"0 0 29 2 *": 1,
		} {
			s, err := input.ParseSchedule(text, loc)
			if err != nil {
				t.Fatal(err)
			}
			got, tick := 0, s.Next(time.Date(2027, 12, 31, 23, 59, 59, 0, loc))
			for ; tick.In(loc).Year() == 2028; tick = s.Next(tick) {
				got++
			}
			if got != want || !s.Last(tick).Equal(tick) {
				t.Errorf("%s, %q: %d ticks, want %d; the last at %v is %v", name, text, got, want, tick,
					s.Last(tick))
			}
		}
	}
}

// TestSkippedDay: Samoa had no 30 December 2011.
func TestSkippedDay(t *testing.T) {
	got := mustParse(t, "@monthly", "Pacific/Apia").Next(at(t, "2011-12-20T00:00:00Z"))
	if want := at(t, "2011-12-31T10:00:00Z"); !got.Equal(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
