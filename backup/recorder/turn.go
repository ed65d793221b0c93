package recorder

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/wait"
)

// turnKey is the lease that spares daemons the double work. Losing it does no harm: segments may overlap.
const turnKey = coord.RecorderLease

// renewAhead is how long before its end the turn is renewed. Each renewal leaves a version in the bucket.
const renewAhead = 10 * time.Second

// errTurnLost ends a recorder's work when another one records.
var errTurnLost = errors.New("another daemon records now")

// errUnable ends the turn of a recorder that has no member to watch. Another master may have one.
var errUnable = errors.New("no member that speaks for the cluster can be watched from here")

// waitTurn waits until this recorder can and may record, or until the store has been unable to say for a TTL.
// mine ends with errTurnLost when another recorder takes over; release ends the turn.
func (r *Recorder) waitTurn(ctx context.Context) (mine context.Context, release func(), err error) {
	var unknown time.Time
	w := &waiter{r: r, overseer: overseer{openLog: &r.openLog}}
	defer w.leave(ctx)
	r.beside.Store(false)
	for w.awaitMember(ctx) {
		l, outcome, err := r.claimTurn(ctx)
		switch {
		case ctx.Err() != nil:
		case outcome == coord.LeaseHeld:
			unknown = time.Time{}
			r.update(func(s *Status) { s.State, s.Problem = Standby, "recorded by "+l.Status().Holder })
			l = w.standBy(ctx, l.Status())
			if l == nil {
				continue
			}
			r.beside.Store(true)
			fallthrough
		case outcome == coord.LeaseMine:
			r.update(func(s *Status) { s.Turns++ })
			mine, release = r.keepTurn(ctx, l)
			return mine, release, nil
		case errors.Is(err, store.Denied), !unknown.IsZero() && time.Since(unknown) >= r.o.TurnTTL:
			r.log.Warn("recorder lease not available, recording without it", "error", err)
			mine, release = r.keepTurn(ctx, nil)
			return mine, release, nil
		case unknown.IsZero():
			unknown = time.Now()
		}
		_ = wait.Sleep(ctx, r.o.TurnTTL/3)
	}
	return nil, nil, context.Cause(ctx)
}

// claimTurn asks for the lease once.
func (r *Recorder) claimTurn(ctx context.Context) (*coord.Lease, coord.LeaseOutcome, error) {
	ctx, cancel := context.WithTimeout(ctx, r.o.TurnTTL/2)
	defer cancel()
	return r.claim(ctx, r.leaseKey(), max(r.o.TurnTTL, time.Second))
}

func (l *openLog) leaseKey() string {
	if l.rival.Load() {
		return rivalTurnKey
	}
	return turnKey
}

func (l *openLog) claim(ctx context.Context, key string, ttl time.Duration) (*coord.Lease, coord.LeaseOutcome,
	error,
) {
	return coord.TakeLease(ctx, l.o.Repo.Store(), key, coord.LeaseClaim{
		Holder: fmt.Sprintf("%s (%d)", l.o.Host, os.Getpid()), Tick: time.Now(), TTL: ttl,
	})
}

// keepTurn renews the lease until release. An unreachable store does not end the turn: then no other daemon
// can take it either, or two record.
func (r *Recorder) keepTurn(ctx context.Context, l *coord.Lease) (mine context.Context, release func()) {
	mine, cancel := context.WithCancelCause(ctx)
	r.noteTurn(l)
	var wg sync.WaitGroup
	wg.Go(func() {
		for range ticks(mine, max(r.o.TurnTTL/3, r.o.TurnTTL-renewAhead)) {
			l = r.renewTurn(mine, l, cancel)
			r.noteTurn(l)
		}
	})
	if r.beside.Load() {
		wg.Go(func() {
			r.awaitHolder(mine)
			cancel(errTurnLost)
		})
	}
	return mine, func() {
		cancel(context.Canceled)
		wg.Wait()
		r.turnEnd.Store(0)
		r.releaseLease(ctx, l)
	}
}

// noteTurn notes how long the turn's lease lasts. While it had expired, others may have stored segments.
func (l *openLog) noteTurn(turn *coord.Lease) {
	if !l.holdsTurn() {
		l.sole.Store(nil)
	}
	if turn != nil && !l.beside.Load() {
		l.turnEnd.Store(turn.Status().Until.UnixNano())
	}
}

func (l *openLog) holdsTurn() bool { return time.Now().UnixNano() < l.turnEnd.Load() }

func (l *openLog) isSole(t object.Timeline) bool {
	sole := l.sole.Load()
	return sole != nil && *sole == t && l.holdsTurn()
}

func (l *openLog) releaseLease(ctx context.Context, held *coord.Lease) {
	if held == nil {
		return
	}
	last, stop := context.WithTimeout(context.WithoutCancel(ctx), askTimeout)
	defer stop()
	if err := held.Release(last); err != nil {
		l.log.Debug("recorder lease not released, it will expire", "error", err)
	}
}

// renewTurn renews the lease, or claims it if it was not available before.
func (r *Recorder) renewTurn(ctx context.Context, l *coord.Lease,
	cancel context.CancelCauseFunc,
) *coord.Lease {
	if l == nil {
		got, outcome, _ := r.claimTurn(ctx)
		switch outcome {
		case coord.LeaseMine:
			return got
		case coord.LeaseHeld:
			cancel(errTurnLost)
		}
		return nil
	}
	ask, stop := context.WithTimeout(ctx, r.o.TurnTTL/2)
	defer stop()
	if err := l.Renew(ask); errors.Is(err, coord.ErrLeaseLost) {
		cancel(errTurnLost)
	}
	return l
}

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
