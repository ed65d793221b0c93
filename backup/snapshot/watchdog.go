package snapshot

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"etcd-steward/internal/fail"
)

// watchdog aborts a stream that makes no progress. It sets no limit on the whole: a large database may take
// as long as it needs.
type watchdog struct {
	timer    *time.Timer
	timeout  time.Duration
	spooling atomic.Bool // the stream waits for the spool, not for the member
}

func startWatchdog(timeout time.Duration, bark context.CancelCauseFunc) *watchdog {
	w := &watchdog{timeout: timeout}
	w.timer = time.AfterFunc(timeout, func() { bark(w.reason()) })
	return w
}

func (w *watchdog) reason() error {
	if w.spooling.Load() {
		return fail.Hint(fmt.Errorf("writing to the spool has stalled for %v", w.timeout),
			"check the disk that holds the spool directory")
	}
	return fail.Hint(fmt.Errorf("the member has sent nothing for %v", w.timeout),
		"check the member's log and the network, take the snapshot from another member, "+
			"or raise the stall timeout")
}

// progress notes that the stream has moved, and whether it waits for the spool now.
func (w *watchdog) progress(spooling bool) {
	w.spooling.Store(spooling)
	w.postpone()
}

// postpone restarts the timeout.
func (w *watchdog) postpone() { w.timer.Reset(w.timeout) }
