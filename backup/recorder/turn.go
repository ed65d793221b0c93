package recorder

import (
	"context"
	"errors"
	"fmt"
	"os"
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
