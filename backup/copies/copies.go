package copies

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
)

// First is the name of the store that backups are written to, as opposed to its copies.
const First = "first"

// Open opens a cluster's repository in the store of a copy, and applies its list of allowed signers. A
// damaged identity is no error: the repository then has none.
func Open(ctx context.Context, sc store.Config, cluster string, policy *trust.Policy) (*repo.Repo, error) {
	st, err := store.Open(ctx, sc)
	if err != nil {
		return nil, err
	}
	r, err := repo.Open(ctx, st, cluster)
	if err != nil && !errors.Is(err, object.ErrDamaged) {
		return nil, err
	}
	_, err = r.Trusting(policy).Signers().Apply(ctx)
	return r, err
}

// ErrSilent is returned by Within if the time is over.
var ErrSilent = errors.New("the store did not answer in time")

// Within returns the result of ask, or ErrSilent when ctx ends: a directory on a network file system can hang
// in the kernel, which ignores contexts.
func Within[T any](ctx context.Context, ask func(context.Context) (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	results := make(chan result, 1)
	go func() {
		value, err := ask(ctx)
		results <- result{value, err}
	}()
	var r result
	select {
	case r = <-results:
	case <-ctx.Done():
		select {
		case r = <-results: // it has the reason of the last attempt
		case <-time.After(50 * time.Millisecond):
			r.err = ctx.Err()
		}
	}
	if r.err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		r.err = fmt.Errorf("%w: %w", ErrSilent, r.err)
	}
	return r.value, r.err
}

// Down reports whether an error means that a store is out of service. Wrong keys and certificates do not:
// they can be fixed, and then nothing is lost.
func Down(err error) bool {
	kinds := []error{ErrSilent, store.Unreachable, store.Unavailable, store.NoBucket, store.NotS3}
	return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}

// Lacks reports whether an error of point.Locate means that another store is worth asking for the point. An
// older copy never stands in for the newest point of a store that has backups, and never decides what a
// person must decide.
func Lacks(p point.Point, err error) bool {
	switch {
	case err == nil, errors.Is(err, trust.ErrUntrusted), errors.Is(err, changelog.ErrAmbiguous):
		return false
	case errors.Is(err, point.ErrNone):
		return true
	case p.Revision == 0 && p.Time.IsZero() && (p.ID == "" || p.ID == point.Newest):
		return false
	}
	return errors.Is(err, point.ErrNoSuchID) || fail.ExitCode(err) == fail.Wanting ||
		fail.ExitCode(err) == fail.Unsafe
}
