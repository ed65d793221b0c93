package recorder

import (
	"errors"
	"maps"
	"testing"
	"time"
)

// TestFlushDuringReplay closes the segment while a new watch sends recorded revisions again. They must not be
// taken for the repetitions of a faulty watch.
func TestFlushDuringReplay(t *testing.T) {
	l := newTail(t, 4)
	if err := l.addResponse(message(t, false, 5, 6), time.Now()); err != nil {
		t.Fatal(err)
	}
	l.resume(4, fingerprint{})
	if err := errors.Join(l.reset(), l.addResponse(message(t, false, 4, 5, 6, 7), time.Now())); err != nil {
		t.Fatal(err)
	}
	if got := revisions(t, l); !maps.Equal(got, map[int64]int{7: 1}) {
		t.Errorf("got the events %v, want one of revision 7", got)
	}
}
