package membership

import (
	"fmt"
	"testing"

	"etcd-steward/internal/probe"
)

// Whoever leads and whomever the alarm names, following the advice replaces the members that differ, and no
// other one can be replaced meanwhile.
func TestAlarmAllowsItsRepair(t *testing.T) {
	for _, sums := range [][]uint32{{2, 1, 1}, {1, 2, 1}, {2, 2, 1, 1, 1}, {1, 1, 2, 3, 1}} {
		for _, blamed := range []uint64{0, 0xa0, 0xa1, 0xa2} {
			v := shape{members: len(sums), up: 1<<len(sums) - 1, version: "3.6.16"}.view()
			hash(v, sums...)
			each(v, func(a *probe.Answer) { a.Alarms = []probe.Alarm{{Member: blamed, Kind: "CORRUPT"}} })
			for i, sum := range sums {
				want := fmt.Sprintf("steward member replace m%d --force differs", i)
				switch {
				case sum == 1:
					want = ""
				case sums[0] == 2 && sums[1] == 2: // a new member would get the wrong data again
					want = "steward member move-leader m2"
				}
				got := Advise(v, Place{}, 0).Differing(uint64(0xa0+i), "differs")
				if got != want {
					t.Errorf("hashes %v, alarm of %x: the advice for m%d is %q, want %q", sums, blamed, i, got, want)
				}
			}
		}
	}
}

func TestStoppedMemberIsReplacedUnderAlarm(t *testing.T) {
	v := shape{members: 3, up: 0b110, version: "3.5.30"}.view()
	each(v, func(a *probe.Answer) { a.Alarms = []probe.Alarm{{Kind: "CORRUPT"}} })
	_, err := Origin{View: v}.Replace(Replacement{Who: "m0"})
	if err != nil {
		t.Error(err)
	}
}
