package recorder

import (
	"testing"
	"time"

	"etcd-steward/backup/changelog"
)

// TestSeenAt: a revision that may have been written while the member's answer was waited for is not dated
// before it. A restore to just before an accident could include the accident. Nor is it dated after a slow
// answer: others may have been written since, which such a restore would miss.
func TestSeenAt(t *testing.T) {
	asked := time.Now()
	soon, late := asked.Add(changelog.TimePrecision/2), asked.Add(4*changelog.TimePrecision)
	if at, ok := seenAt(7, 6, asked, soon); !ok || at != soon {
		t.Errorf("a new revision was seen %v before the answer (%t)", soon.Sub(at), ok)
	}
	if _, ok := seenAt(7, 6, asked, late); ok {
		t.Error("a new revision is dated by a slow answer")
	}
	if at, ok := seenAt(7, 7, asked, late); !ok || at != asked {
		t.Errorf("a known revision was seen %v after the question (%t)", at.Sub(asked), ok)
	}
}
