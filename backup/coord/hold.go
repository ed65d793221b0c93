package coord

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Renew extends the lease by another TTL from now. After ErrLeaseLost, another holder has it; after any other
// error, it runs until it expires.
func (l *Lease) Renew(ctx context.Context) error {
	l.confirm(ctx)
	return l.update(ctx, "renew", func(*leaseRecord) {})
}

// confirm looks for another holder when there can be one: after claims at the same moment, and after an
// expiry. On a store that ignores conditions, both would otherwise renew forever.
func (l *Lease) confirm(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mine || l.confirmed && time.Now().Round(0).Before(l.until) { // the wall clock counts a suspension
		return
	}
	if there, _, err := l.read(ctx); err == nil {
		l.confirmed, l.mine = true, there.Holder == "" || there.Lease == l.rec.Lease
	}
}

// Finish records the tick as done and releases the lease. After ErrLeaseLost another holder has the tick, and the
// work may be done twice.
func (l *Lease) Finish(ctx context.Context, result string) error {
	result = result[:min(len(result), leaseResultMax)]
	return l.update(ctx, "finish", func(r *leaseRecord) {
		if r.Done.Before(r.Tick) || r.Done.After(r.Tick.Add(leaseFutureMax)) {
			r.Done, r.DoneBy, r.Result = r.Tick, r.Holder, result
		}
		r.release()
	})
}

// Release releases the lease without finishing its tick, so that another holder can take it. It ignores a
// lost lease.
func (l *Lease) Release(ctx context.Context) error {
	err := l.update(ctx, "release", (*leaseRecord).release)
	if errors.Is(err, ErrLeaseLost) {
		return nil
	}
	return err
}

func (r *leaseRecord) release() { r.Holder, r.Tick, r.TTLSeconds = "", time.Time{}, 0 }

func (l *Lease) update(ctx context.Context, verb string, change func(*leaseRecord)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := ErrLeaseLost
	if l.mine {
		began := time.Now()
		if err = l.replace(ctx, change); err == nil {
			l.mine, l.until = l.rec.Holder != "", began.Add(l.ttl)
		}
	}
	if err != nil {
		return fmt.Errorf("%s lease %s: %w", verb, l.key, err)
	}
	return nil
}

// replace writes the changed record. If the store has another version, it may come from an earlier write of
// this holder that seemed to fail: then the lease is still held, or already released.
func (l *Lease) replace(ctx context.Context, change func(*leaseRecord)) error {
	next := l.rec
	change(&next)
	err := l.write(ctx, next)
	if !errors.Is(err, errRaced) {
		return err
	}
	there, info, err := l.read(ctx)
	if err != nil {
		return err
	}
	if there.Lease == l.rec.Lease {
		l.rec, l.etag = there, info.ETag
		if there.Holder == "" && next.Holder == "" && there.Done.Equal(next.Done) {
			return nil
		}
		if there.Holder != "" {
			if err := l.write(ctx, next); !errors.Is(err, errRaced) {
				return err
			}
		}
	}
	l.mine = false
	return ErrLeaseLost
}

// Hold renews the lease in the background until stop is called. The work under the lease must use the
// returned context, which ends with ErrLeaseLost as its cause when the lease is lost or expires.
func (l *Lease) Hold(ctx context.Context) (held context.Context, stop func()) {
	held, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for held.Err() == nil {
			l.holdOnce(held, cancel)
		}
	}()
	return held, func() {
		cancel(context.Canceled)
		<-done
	}
}

// holdOnce waits a third of the TTL and renews, which leaves time for a second attempt.
func (l *Lease) holdOnce(held context.Context, cancel context.CancelCauseFunc) {
	l.mu.Lock()
	expires := l.until
	l.mu.Unlock()
	pause := time.NewTimer(l.ttl / 3)
	defer pause.Stop()
	select {
	case <-held.Done():
		return
	case <-pause.C:
	}
	ctx, stop := context.WithDeadline(held, expires)
	defer stop()
	err := l.Renew(ctx)
	if errors.Is(err, ErrLeaseLost) || err != nil && !time.Now().Before(expires) && held.Err() == nil {
		cancel(fmt.Errorf("%w: %w", ErrLeaseLost, err))
	}
}
