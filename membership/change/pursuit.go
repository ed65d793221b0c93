package change

import (
	"fmt"
	"time"

	"etcd-steward/membership"
)

// sample is how far a learner was at one moment.
type sample struct {
	at      time.Time
	leader  uint64 // the last entry of the leader
	learner uint64 // the last entry that the learner has applied; 0: it did not answer
}

func (x sample) lag() uint64 { return x.leader - min(x.leader, x.learner) }

// near is stricter than etcd, which would promote a learner that lacks a tenth of the log.
func (x sample) near() bool { return x.learner > 0 && x.lag() < max(1000, x.leader/1000) }

// pursuit follows a learner until it has caught up for a while, or makes no progress.
type pursuit struct {
	hold, noProgress time.Duration

	since sample    // from when on it has been near
	best  uint64    // the last entry that it was seen to have applied
	moved time.Time // when that changed
}

// add evaluates a sample. ready: the learner has been near for `hold`, and is not further behind than at its
// begin, apart from entries between two answers. stalled: it is not near, and has not moved for `noProgress`.
func (p *pursuit) add(x sample) (ready, stalled bool, text string) {
	if x.learner > p.best || p.moved.IsZero() {
		p.best, p.moved = max(p.best, x.learner), x.at
	}
	if !x.near() {
		p.since = sample{}
		text = fmt.Sprintf("it lacks %d of %d entries", x.lag(), x.leader)
		if x.learner == 0 {
			text = "it does not answer"
		}
		return false, x.at.Sub(p.moved) >= p.noProgress, text
	}
	if p.since.at.IsZero() || x.lag() > p.since.lag()+membership.MaxLag { // it falls behind again
		p.since = x
	}
	return x.at.Sub(p.since.at) >= p.hold, false,
		fmt.Sprintf("it lacks %d entries; watching it for %v", x.lag(), p.hold)
}
