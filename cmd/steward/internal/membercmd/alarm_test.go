package membercmd

import (
	"strings"
	"testing"

	"etcd-steward/membership/maintain"
)

// TestAlarmHint checks that CORRUPT comes first: no other alarm matters while the members' data differ.
func TestAlarmHint(t *testing.T) {
	full, corrupt := maintain.Alarm{Kind: "NOSPACE"}, maintain.Alarm{Kind: "CORRUPT"}
	if h := alarmHint([]maintain.Alarm{corrupt, full}).String(); !strings.HasPrefix(h, "steward health") {
		t.Error(h)
	}
	if h := alarmHint([]maintain.Alarm{full}).String(); h != "steward nospace" {
		t.Error(h)
	}
}
