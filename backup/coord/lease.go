package coord

import (
	"errors"
	"time"
)

// LeaseClaim is a request for one tick of a job.
type LeaseClaim struct {
	Holder string        // host and process, for messages
	Tick   time.Time     // the scheduled time, the same on every host
	TTL    time.Duration // without a Renew
	// Gone reports whether another holder has certainly stopped, so that its lease need not expire first;
	// nil: none has.
	Gone func(holder string) bool
}

// LeaseOutcome is the result of a claim.
type LeaseOutcome int

// The outcomes.
const (
	LeaseMine LeaseOutcome = 1 + iota // do the work, then call Finish
	LeaseDone                         // this tick or a later one is finished
	LeaseHeld                         // another holder is working
)

// String returns the outcome in one word.
func (o LeaseOutcome) String() string {
	switch o {
	case LeaseMine:
		return "mine"
	case LeaseDone:
		return "done"
	case LeaseHeld:
		return "held"
	}
	return "unknown"
}

// ErrLeaseLost is returned if the lease has expired and another holder has taken it.
var ErrLeaseLost = errors.New("the lease was lost")
