package planstore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
)

const (
	// lockTTL is how long the lock of a dead machine keeps others out, and how long a store may be
	// unreachable during a step.
	lockTTL        = 90 * time.Second
	releaseTimeout = 5 * time.Second
	lockPrefix     = "coordination/plans/"
	lockSuffix     = ".lease.json"
)

// lock implements plan.Lock with leases in the repository.
type lock struct {
	store   store.Store
	machine plan.Machine
	// dir holds this machine's file locks. They prove that an earlier holder is gone if it used the same
	// directory. "": there are none.
	dir string
	ttl time.Duration
}

var _ plan.Lock = (*lock)(nil)

// NewLock returns a lock that the processes of one host do not take over from each other.
func NewLock(st store.Store, host string, ttl time.Duration) plan.Lock {
	return &lock{store: st, machine: plan.Machine{Host: host}, ttl: ttl}
}

// Hold implements plan.Lock. The lease is only released, never finished: it is a lock, not a schedule.
func (l *lock) Hold(ctx context.Context, name string) (context.Context, func(), error) {
	here := fmt.Sprintf("%s (machine %s, journals in %s) process ", l.machine.Host, l.machine.ID, l.dir)
	if l.dir == "" {
		here = l.machine.Host + " process "
	}
	claim := coord.LeaseClaim{
		Holder: fmt.Sprintf("%s%d", here, os.Getpid()), Tick: time.Now(), TTL: l.ttl,
		Gone: func(holder string) bool { return l.dir != "" && strings.HasPrefix(holder, here) },
	}
	taken, outcome, err := coord.TakeLease(ctx, l.store, lockPrefix+name+lockSuffix, claim)
	if err != nil {
		return nil, nil, err
	}
	if outcome != coord.LeaseMine {
		s := taken.Status()
		return nil, nil, &plan.HeldError{By: s.Holder, Until: s.Until}
	}
	held, stop := taken.Hold(ctx)
	return held, func() {
		stop()
		end, done := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer done()
		_ = taken.Release(end) // otherwise it expires
	}, nil
}

// IsRunning reports whether a command executes a party. The lock of a command that was killed lasts a while,
// so only the party's own machine can tell at once.
func (s *Store) IsRunning(ctx context.Context, p *plan.Plan, party string, isHere bool) bool {
	if isHere {
		return s.bareRunner().Local().Running(p, party)
	}
	held, err := coord.PeekLease(ctx, s.repo.Store(), lockPrefix+plan.LockName(p.ID, party)+lockSuffix)
	return err == nil && held.Holder != "" && time.Now().Before(held.Until)
}

var errNoConditions = errors.New("does not honour conditions")

// checkLocks returns errNoConditions if a lock in the store would exclude nobody.
func checkLocks(ctx context.Context, st store.Store) error {
	caps, err := store.Probe(ctx, st, probeKey)
	if err != nil || caps.Exclusive == store.Yes && caps.CompareAndSwap == store.Yes {
		return err
	}
	return fmt.Errorf("%s %w (exclusive create %s, compare-and-swap %s)", st, errNoConditions, caps.Exclusive,
		caps.CompareAndSwap)
}

// maintenanceTTL is how long a killed program keeps others out.
const maintenanceTTL = 30 * time.Second

// HoldMaintenance takes the lock that operators and daemons share for defragmentations: two at once could
// stop two members at the same moment. The context ends if the lock is lost.
func HoldMaintenance(ctx context.Context, st store.Store, host string) (context.Context, func(), error) {
	err := checkLocks(ctx, st)
	if errors.Is(err, errNoConditions) {
		err = fail.Refused(err, hint.F("run this from a timer on one machine instead: {steward defrag}"))
	}
	if err != nil {
		return nil, nil, err
	}
	return NewLock(st, host, maintenanceTTL).Hold(ctx, "maintenance")
}
