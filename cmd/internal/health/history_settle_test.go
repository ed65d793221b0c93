package health

import (
	"testing"
	"time"
)

// TestSettle: a restore ends the alarms about the former cluster, but not those about the new one.
func TestSettle(t *testing.T) {
	at := time.Now()
	later := at.Add(time.Second)
	for name, c := range map[string]struct {
		backup Backup
		left   int
	}{
		"explained":    {Backup{Newest: at, Read: later}, 1},
		"a break":      {Backup{Newest: at, Read: later, Breaks: []string{"another ID"}}, 3},
		"read earlier": {Backup{Newest: at, Read: at}, 3},
		"no backups":   {Backup{Read: later}, 3},
	} {
		h := NewHistory()
		h.happened = []event{
			{kind: WentBack, at: at}, {kind: ClusterChanged, at: at}, {kind: WentBack, at: at},
		}
		if h.Settle(&c.backup); len(h.happened) != c.left {
			t.Errorf("%s: %d events are left, want %d", name, len(h.happened), c.left)
		}
	}
}
