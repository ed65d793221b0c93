// Package damage distinguishes damaged objects from failures to read them, such as an unreachable store or a
// full disk. Damage says nothing about other objects; after a failure, none can be judged.
// [ErrMissingRevisions], [ErrContradiction] and [ErrNotProven] are the damage that shows when a snapshot and
// its segments are put together.
package damage

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

var (
	// ErrMissingRevisions is returned if a snapshot and its segments do not reach the target without a hole.
	ErrMissingRevisions = errors.New("revisions are missing")
	// ErrContradiction is returned if a segment and the snapshot, or two segments, hold different changes for
	// the same revision, if an event does not follow from the state before it, or if a segment is of another
	// timeline.
	ErrContradiction = errors.New("the change log contradicts itself")
	// ErrNotProven is returned if the result does not have the hash that a member of the cluster gave.
	ErrNotProven = errors.New("the rebuilt file does not have the recorded hash")
)

// finding is an error about a stored object itself.
type finding struct{ error }

func (f *finding) Unwrap() error { return f.error }

// Found marks an error as damage of an object.
func Found(err error) error { return &finding{err} }

// Errorf returns an error about a damaged object.
func Errorf(format string, a ...any) error { return Found(fmt.Errorf(format, a...)) }

// known are the errors of other packages that are about the object.
var known = []error{
	trust.ErrUntrusted, object.ErrDamaged, repo.ErrNoData, object.ErrNewerFormat, envelope.ErrDamaged,
	store.NotFound, store.Damaged, store.Unreadable,
	dbfile.ErrDamaged, changelog.ErrDamaged, changelog.ErrDisagree,
	ErrContradiction, ErrMissingRevisions, ErrNotProven,
}

// Of reports whether an error is about the object that was read, and returns its text.
func Of(ctx context.Context, err error) (problem string, ok bool) {
	if err == nil || ctx.Err() != nil || errors.Is(err, context.Canceled) {
		return "", false
	}
	if _, ok := errors.AsType[*finding](err); ok ||
		slices.ContainsFunc(known, func(k error) bool { return errors.Is(err, k) }) {
		return err.Error(), true
	}
	return "", false
}

// Wanting gives an error about an object its exit code.
func Wanting(ctx context.Context, err error) error {
	if _, ok := Of(ctx, err); ok && fail.ExitCode(err) == fail.Failed {
		advice := fail.AdviceOf(err)
		if errors.Is(err, store.Unreadable) { // callers would add their advice on damage
			advice = advice.Or(store.HintFor(err))
		}
		return fail.New(fail.Wanting, err, advice)
	}
	return err
}

// UnreadableHint returns the next step for objects that the store has and does not return.
func UnreadableHint() hint.Text {
	return store.HintFor(&store.Error{Kind: store.Unreadable})
}
