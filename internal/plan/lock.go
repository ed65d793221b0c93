package plan

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
)

// Lock keeps a second run out, on this machine and elsewhere.
type Lock interface {
	// Hold takes the lock of that name and renews it until release is called. The context held ends
	// when the lock is lost. If another machine has the lock, the error is a
	// [*HeldError]. A lock that this very machine left behind is taken over at once: the caller has made
	// sure, by a file lock, that no other process here uses it.
	Hold(ctx context.Context, name string) (held context.Context, release func(), err error)
}

// ErrLockLost means that another machine may have the lock by now, so the work under it must stop.
var ErrLockLost = errors.New("the lock was lost")

// HeldError is returned when another process has the lock.
type HeldError struct {
	By    string    // host and process, for people
	Until time.Time // when it expires unless renewed, by this machine's clock
}

func (e *HeldError) Error() string {
	return fmt.Sprintf("locked by %s until %s (or longer, if renewed)", e.By,
		e.Until.UTC().Format(time.RFC3339))
}

// acquire takes a lock. If patient, it waits once for the lock of a machine that is said to be lost to
// expire; if that lock is renewed, the machine is not lost.
func (r *Runner) acquire(ctx context.Context, name string, patient bool) (
	held context.Context, release func(), err error,
) {
	for {
		err := r.retryAway(ctx, func() (err error) {
			held, release, err = r.Lock.Hold(ctx, name)
			return err
		})
		var other *HeldError
		if err == nil || !errors.As(err, &other) {
			return held, release, err
		}
		if !patient {
			return nil, nil, fail.Refused(fmt.Errorf("another operator is at work: %w", err),
				hint.F("wait for it to end, or watch it: {steward plan list}; {steward plan status PLAN --watch}"))
		}
		patient = false
		r.say("waiting for the lock of %s to expire at %s", other.By, other.Until.UTC().Format(time.RFC3339))
		if err := wait.Sleep(ctx, max(time.Until(other.Until), 0)+time.Second); err != nil {
			return nil, nil, err
		}
	}
}
