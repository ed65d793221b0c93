package restores

import (
	"strings"
	"testing"

	"etcd-steward/backup"
)

// TestLossOfLaterTimeline: a restore that is typed again also undoes what was written since the first one.
func TestLossOfLaterTimeline(t *testing.T) {
	l := &Loss{hasSuccessor: true}
	l.Keys = []backup.Undone{{Return: 27}}
	got := l.summary()
	if !strings.HasPrefix(got, "every write since the last restore or break") || !strings.Contains(got, "27 deleted") {
		t.Errorf("got %q", got)
	}
}
