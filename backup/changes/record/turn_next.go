package record

import (
	"context"
	"errors"
	"strings"
	"time"

	"etcd-steward/backup/repo/lease"
)

// nextEvery is how often the place of the next recorder is renewed or asked for.
const nextEvery = 5 * time.Minute

// waiter paces a recorder while another one has the turn. Noticing a released turn soon takes frequent
// requests, and one daemon is enough for that. A second lease decides which; the others only notice an
// expiry.
type waiter struct {
	r      *Recorder
	next   *lease.Lease // if this daemon is the one
	behind bool         // another daemon is
	asked  time.Time
	holder string // of the turn, at that time
}

// pause returns how long to wait before the turn is claimed again.
func (w *waiter) pause(ctx context.Context, turn lease.Status) time.Duration {
	if turn.Holder != w.holder || time.Since(w.asked) >= nextEvery {
		w.holder, w.asked = turn.Holder, time.Now()
		w.claimPlace(ctx)
	}
	poll, left := w.r.o.TurnTTL/3, max(time.Until(turn.Until), time.Second)
	if w.behind {
		return min(left, w.r.o.TurnTTL+poll) + poll
	}
	return min(left, poll)
}

func (w *waiter) claimPlace(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, w.r.o.TurnTTL/3)
	defer cancel()
	if w.next != nil && !errors.Is(w.next.Renew(ctx), lease.ErrLost) {
		return
	}
	key := strings.TrimSuffix(w.r.leaseKey(), ".json") + "-next.lease.json"
	l, outcome, _ := w.r.claim(ctx, key, 2*nextEvery) // after an error, this daemon asks often too
	w.next, w.behind = nil, outcome == lease.Held
	if outcome == lease.Mine {
		w.next = l
	}
}
