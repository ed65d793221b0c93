package recorder

import (
	"context"
	"errors"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/internal/wait"
)

// nextEvery is how often the place of the next recorder is renewed or asked for.
const nextEvery = 5 * time.Minute

// waiter paces a recorder while another one has the turn. Noticing a released turn soon takes frequent
// requests, and one daemon is enough for that. A second lease decides which; the others only notice an
// expiry.
type waiter struct {
	r      *Recorder
	next   *coord.Lease // if this daemon is the one
	behind bool         // another daemon is
	asked  time.Time
	holder string // of the turn, at that time

	member   *member // nil while none is reached
	overseer overseer
}

// awaitMember waits until a member with a quorum answers; false if ctx has ended.
func (w *waiter) awaitMember(ctx context.Context) bool {
	if w.member != nil {
		err := w.member.refresh(ctx)
		if err == nil {
			return true
		}
	}
	w.disconnect()
	var again retries
	for {
		m, err := w.r.reach(ctx)
		if err == nil {
			w.member = m
		}
		if err == nil || ctx.Err() != nil {
			return ctx.Err() == nil
		}
		w.leave(ctx)
		again.ended(0)
		w.r.update(func(s *Status) { s.Reconnects++ })
		w.r.noteInterruption(&again, err)
		_ = wait.Sleep(ctx, again.nextPause())
	}
}

func (w *waiter) disconnect() {
	if w.member != nil {
		w.member.close()
		w.member = nil
	}
}

// leave gives up the member, and the place of the next recorder.
func (w *waiter) leave(ctx context.Context) {
	w.disconnect()
	w.r.releaseLease(ctx, w.next)
	w.next = nil
	w.holder = ""
}

// standBy oversees the holder until the turn is to be claimed again, and then returns nil. If the holder
// neglects the cluster, it returns the lease under which to record beside it.
func (w *waiter) standBy(ctx context.Context, turn coord.LeaseStatus) *coord.Lease {
	r := w.r
	until := time.Now().Add(w.pause(ctx, turn))
	for {
		why := w.overseer.findNeglect(ctx, w.member)
		if why != "" {
			l, outcome, _ := w.claimOther(ctx, "beside", max(r.o.TurnTTL, time.Second))
			if outcome == coord.LeaseMine {
				r.o.Log.Warn("recording beside the daemon that has the turn", "holder", turn.Holder, "reason", why)
				return l
			}
		}
		_ = wait.Sleep(ctx, min(r.o.Progress, time.Until(until)))
		if !time.Now().Before(until) || !w.awaitMember(ctx) {
			return nil
		}
	}
}

// claimOther asks once for one of the leases that accompany the turn.
func (w *waiter) claimOther(ctx context.Context, name string, ttl time.Duration,
) (*coord.Lease, coord.LeaseOutcome, error) {
	ctx, cancel := context.WithTimeout(ctx, w.r.o.TurnTTL/2)
	defer cancel()
	return w.r.claim(ctx, strings.TrimSuffix(w.r.leaseKey(), ".json")+"-"+name+".lease.json", ttl)
}

// pause returns how long to wait before the turn is claimed again.
func (w *waiter) pause(ctx context.Context, turn coord.LeaseStatus) time.Duration {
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
	if w.next != nil && !errors.Is(w.next.Renew(ctx), coord.ErrLeaseLost) {
		return
	}
	l, outcome, _ := w.claimOther(ctx, "next", 2*nextEvery) // after an error, this daemon asks often too
	w.next, w.behind = nil, outcome == coord.LeaseHeld
	if outcome == coord.LeaseMine {
		w.next = l
	}
}
