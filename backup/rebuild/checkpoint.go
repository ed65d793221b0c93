package rebuild

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// A Checkpoint is what a rebuild knows after whole segments, beside the records in the file. A rebuild that
// resumes from it has the same result as one that reads all segments. For a snapshot alone, only Snapshot and
// Revision are set, and they are equal.
type Checkpoint struct {
	Snapshot revision.Revision `json:"snapshot_revision"`
	Revision revision.Revision `json:"revision"`
	Applied  int64             `json:"events,omitempty"`
	// When is the time of Revision, and LastMark that of the last time mark.
	When     Time      `json:"when,omitzero"`
	LastMark time.Time `json:"last_mark,omitzero"`
	// Proof is the newest one; nil if there was none.
	Proof *changelog.Proof `json:"proof,omitempty"`

	// Known and Gone are the TTLs of leases that exist and that have ended. Used were attached to keys.
	Known map[int64]int64 `json:"leases,omitempty"`
	Gone  map[int64]int64 `json:"leases_gone,omitempty"`
	Used  []int64         `json:"leases_used,omitempty"`
	// Pending begins with the first list of leases that was seen after Revision. Its effect depends on the
	// target, so it and all later ones are kept in order.
	Pending []changelog.Leases `json:"leases_pending,omitempty"`
}

// Advance appends the records of whole segments to a file, and returns the next checkpoint. o.From is
// required, and o.Target must be the end of the last segment. The file keeps the leases of its snapshot: To
// finishes it. After an error or a crash, the file is still good for o.From. Only the first call for a file
// reads all of it.
func Advance(ctx context.Context, o Options) (next Checkpoint, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("advance to revision %d: %w", o.Target, err)
		}
	}()
	o.Edit.Durable, o.Edit.Lazy = true, true
	edit, err := dbfile.OpenEdit(ctx, o.Path, o.Edit)
	if err != nil {
		return next, err
	}
	defer edit.Abort()
	next.LastMark = o.From.LastMark
	a := applier{edit: edit, opts: o, next: &next}
	if err := a.applySegments(ctx); err != nil {
		return next, err
	}
	if got, _ := edit.Revisions(); got != o.Target {
		return next, fmt.Errorf("%w: %d to %d", damage.ErrMissingRevisions, got+1, o.Target)
	}
	next.Snapshot, next.Revision = a.res.Snapshot, o.Target
	next.Applied, next.When = a.res.Applied, a.res.When
	next.Known, next.Gone = a.leases.known, a.leases.gone
	next.Used = slices.Sorted(maps.Keys(a.leases.used))
	if proofs := newestProofs(a.res.Proofs); len(proofs) > 0 {
		next.Proof = &proofs[len(proofs)-1]
	}
	if err := edit.Finish(); err != nil {
		return next, err
	}
	return next, a.checkSuccession(ctx)
}

// returnToCheckpoint removes the records that were written after the checkpoint.
func (a *applier) returnToCheckpoint(ctx context.Context) error {
	from := a.opts.From
	if from == nil {
		return nil
	}
	if from.Revision > from.Snapshot && a.opts.Target < from.Revision {
		return fmt.Errorf("the checkpoint is at the later revision %d", from.Revision)
	}
	_, err := a.edit.Rewind(ctx, from.Revision)
	return err
}

// resume takes over what the checkpoint knows.
func (a *applier) resume() {
	from := a.opts.From
	if from == nil || from.Revision == from.Snapshot {
		return
	}
	a.res.Snapshot, a.res.Applied, a.res.When = from.Snapshot, from.Applied, from.When
	if a.opts.Target > from.Revision {
		a.res.When = Time{After: from.LastMark}
	}
	if from.Proof != nil {
		a.res.Proofs = []changelog.Proof{*from.Proof}
	}
	a.leases = newLeases(nil, from.Snapshot, a.opts.Target)
	maps.Copy(a.leases.known, from.Known)
	maps.Copy(a.leases.gone, from.Gone)
	for _, id := range from.Used {
		a.leases.used[id] = true
	}
	for _, seen := range from.Pending {
		a.addLeases(seen)
	}
}

// addLeases adds leases that the recorder saw, or keeps them for a later target.
func (a *applier) addLeases(seen changelog.Leases) {
	if a.next == nil || len(a.next.Pending) == 0 && seen.Revision <= a.opts.Target {
		a.leases.addSeen(seen)
		return
	}
	seen.Leases = slices.Clone(seen.Leases)
	a.next.Pending = append(a.next.Pending, seen)
}
