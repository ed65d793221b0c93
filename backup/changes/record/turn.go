package record

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"etcd-steward/backup/repo/lease"
	"etcd-steward/internal/wait"
)

// turnKey is the lease that spares daemons the double work. Losing it does no harm: segments may overlap.
const turnKey = "coordination/recorder.json"

// errTurnLost ends a recorder's work when another one records.
var errTurnLost = errors.New("another daemon records now")

// waitTurn waits until this recorder may record, or until the store has been unable to say for a TTL. mine
// ends with errTurnLost when another recorder takes over; release ends the turn.
func (r *Recorder) waitTurn(ctx context.Context) (mine context.Context, release func(), err error) {
	var unknown time.Time
	for {
		l, outcome, err := r.claimTurn(ctx)
		switch {
		case ctx.Err() != nil:
			return nil, nil, context.Cause(ctx)
		case outcome == lease.Mine:
			r.update(func(s *Status) { s.Turns++ })
			mine, release = r.keepTurn(ctx, l)
			return mine, release, nil
		case outcome == lease.Held:
			unknown = time.Time{}
			r.update(func(s *Status) { s.State, s.Problem = Standby, "recorded by "+l.Status().Holder })
		case unknown.IsZero():
			unknown = time.Now()
		case time.Since(unknown) >= r.o.TurnTTL:
			r.log.Warn("recorder lease not available, recording without it", "error", err)
			mine, release = r.keepTurn(ctx, nil)
			return mine, release, nil
		}
		_ = wait.Sleep(ctx, r.o.TurnTTL/3)
	}
}

// claimTurn asks for the lease once.
func (r *Recorder) claimTurn(ctx context.Context) (*lease.Lease, lease.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, r.o.TurnTTL/2)
	defer cancel()
	key := turnKey
	if r.rival.Load() {
		key = rivalTurnKey
	}
	return lease.Take(ctx, r.o.Repo.Store(), key, lease.Claim{
		Holder: fmt.Sprintf("%s (%d)", r.o.Host, os.Getpid()), Tick: time.Now(),
		TTL: max(r.o.TurnTTL, time.Second),
	})
}

// keepTurn renews the lease until release. An unreachable store does not end the turn: then no other daemon
// can take it either, or two record.
func (r *Recorder) keepTurn(ctx context.Context, l *lease.Lease) (mine context.Context, release func()) {
	mine, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for range ticks(mine, r.o.TurnTTL/3) {
			l = r.renewTurn(mine, l, cancel)
		}
	})
	return mine, func() {
		cancel(context.Canceled)
		wg.Wait()
		if l == nil {
			return
		}
		last, stop := context.WithTimeout(context.WithoutCancel(ctx), askTimeout)
		defer stop()
		if err := l.Release(last); err != nil {
			r.log.Debug("recorder lease not released, it will expire", "error", err)
		}
	}
}

// renewTurn renews the lease, or claims it if it was not available before.
func (r *Recorder) renewTurn(ctx context.Context, l *lease.Lease,
	cancel context.CancelCauseFunc,
) *lease.Lease {
	if l == nil {
		got, outcome, _ := r.claimTurn(ctx)
		switch outcome {
		case lease.Mine:
			return got
		case lease.Held:
			cancel(errTurnLost)
		}
		return nil
	}
	ask, stop := context.WithTimeout(ctx, r.o.TurnTTL/2)
	defer stop()
	if err := l.Renew(ask); errors.Is(err, lease.ErrLost) {
		cancel(errTurnLost)
	}
	return l
}
