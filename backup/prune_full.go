package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
)

// peekMargin is how far this machine's clock may be behind the store's if a lease is judged without writing
// to the store.
const peekMargin = 30 * time.Second

// runFull prunes a store without space for the lease, since a deletion must not need a new object. It
// respects the lease of another prune. Two prunes that both found the store full may run at once; each checks
// that a kept backup exists before it removes any.
//
// SeaweedFS denies access to a bucket over its quota, but allows deletions. Only a deletion distinguishes
// that from missing permissions: if it is denied too, both errors are returned.
func (o *PruneOptions) runFull(ctx context.Context, refusal error) (*PruneResult, error) {
	s, err := coord.PeekLease(ctx, o.Repo.Store(), pruneLease)
	if err != nil {
		return nil, fmt.Errorf("prune: %w", err)
	}
	if s.Holder != "" && o.Now().Before(s.Until.Add(peekMargin)) {
		return nil, otherPruneError(s)
	}
	o.denied = errors.Is(refusal, store.Denied)
	res, err := o.run(ctx)
	switch {
	case !o.denied:
	case errors.Is(err, store.Denied):
		return res, fmt.Errorf("prune: %w; without a lease: %w", refusal, err)
	case err == nil && res.Removed+res.SegmentsRemoved == 0:
		return nil, fmt.Errorf("prune: %w", refusal)
	}
	if res != nil {
		res.Full = true
	}
	return res, err
}

// isFull reports whether the store has refused an object for lack of space.
func (o *PruneOptions) isFull(err error) bool {
	return errors.Is(err, store.NoSpace) || o.denied && errors.Is(err, store.Denied)
}

// otherPruneError refuses to run at the same time as another prune.
func otherPruneError(s coord.LeaseStatus) error {
	until := s.Until.UTC().Format(time.RFC3339)
	return fail.Refused(fmt.Errorf("another prune is running on %s, until %s", s.Holder, until),
		"wait for it to end")
}
