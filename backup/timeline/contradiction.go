package timeline

import (
	"fmt"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/revision"
)

// An ContradictionError is evidence of two histories. They may have parted before Revision. It names no key, because the
// results of verifications are stored without encryption.
type ContradictionError struct {
	Revision revision.Revision
	problem  string
}

func (e *ContradictionError) Error() string {
	return fmt.Sprintf("two histories: revision %d of the change log %s", e.Revision, e.problem)
}

// Unwrap returns damage.ErrContradiction.
func (*ContradictionError) Unwrap() error { return damage.ErrContradiction }
