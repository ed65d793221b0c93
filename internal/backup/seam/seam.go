// Package seam finds evidence that a snapshot and a change log are of two histories, as after a disk was
// rolled back. Each object is then intact, but together they give a state that etcd never had.
//
// It never objects to one history. It cannot prove one either: only a member's hash does. Its memory is
// bounded, and what exceeds the bounds is not compared.
package seam

import (
	"fmt"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/revision"
)

// An Error is evidence of two histories. They may have parted before Revision. It names no key, because the
// results of verifications are stored without encryption.
type Error struct {
	Revision revision.Revision
	problem  string
}

func (e *Error) Error() string {
	return fmt.Sprintf("two histories: revision %d of the change log %s", e.Revision, e.problem)
}

// Unwrap returns damage.ErrContradiction.
func (*Error) Unwrap() error { return damage.ErrContradiction }
