package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/session"
)

// emptiedBy is the factor of a drop that needs a decision. Keys can halve just because events expire.
const emptiedBy = 10

// A dropSearch is the result of checkup.FindKeyDrop for a point.
type dropSearch struct {
	of   point.Point
	drop *checkup.KeyDrop
	err  error
}

// findDrop searches once for each point, since that can take seconds.
func (src *Source) findDrop(ctx context.Context, at *point.Located) (*checkup.KeyDrop, error) {
	ids, of := src.session.TypedIdentities, point.Point{Timeline: at.Timeline, Revision: at.Revision}
	if src.searched.of != of && at.NeedIdentity(ids) == nil {
		d, err := checkup.FindKeyDrop(ctx, at, backup.ViewOptions{Repo: src.Repo, Identities: ids})
		src.searched = dropSearch{of, d, err}
	}
	return src.searched.drop, src.searched.err
}

// chooseDespiteDrop lets a person choose if the default point has lost nearly all keys. Any typed point is an
// answer, also --to-revision newest. A search that fails stops nothing.
func (src *Source) chooseDespiteDrop(ctx context.Context) error {
	s := src.session
	if src.use != Restoring || s.Flags.DryRun || !isNewest(src.Point) || src.isNamed {
		return nil
	}
	at, _ := src.locate(ctx, src.Repo) // its error is reported when the point is used
	if at == nil {
		return nil
	}
	d, _ := src.findDrop(ctx, at)
	if d == nil || d.Left*emptiedBy > d.Before.Keys {
		return nil
	}
	before, _ := wayBack(ctx, src.inventory, at, d.Before)
	if before.Snapshot == "" {
		return nil
	}
	a, err := s.Choose(ctx, fmt.Sprintf("the newest restore point has only %d of %d keys", d.Left, d.Before.Keys),
		before, session.AnswerAt("after the drop, if that was intended", at))
	if err == nil {
		src.Point = a.Instead(src.Point)
	}
	return err
}

// Warn is the last step of Choose. It names the data that the located point lacks.
func (src *Source) Warn(ctx context.Context, at *point.Located) {
	s := src.session
	switch d, err := src.findDrop(ctx, at); {
	case ctx.Err() != nil:
	case errors.Is(err, context.DeadlineExceeded):
		s.Caution("not checked whether most keys were deleted: reading the earlier changes takes too long")
	case err != nil:
		s.Caution("not checked whether most keys were deleted before this point: %v", err)
	case d != nil:
		s.Alert("MOST KEYS ARE GONE at this point: %d of %d are left.", d.Left, d.Before.Keys)
		if before, needsID := wayBack(ctx, src.inventory, at, d.Before); needsID {
			s.Note("  Before the drop: --id %s --to-revision %d", before.Snapshot, before.Revision)
		} else {
			s.Note("  Before the drop: --timeline %s --to-revision %d", at.Timeline, before.Revision)
		}
	}
}

// wayBack returns the revision before a drop. It needs the snapshot from which its keys were counted if a
// restore would begin with a later one: keys that a database has lost are not in its history.
func wayBack(ctx context.Context, inv *timeline.Inventory, at *point.Located, before checkup.KeyCount,
) (a session.Answer, needsID bool) {
	hasKeys := func(b timeline.Backup) bool {
		return b.Manifest != nil && (b.Manifest.Database.Revision < before.Revision ||
			b.Manifest.Database.Revision == before.Revision && b.Manifest.Database.Keys == before.Keys)
	}
	a = session.Answer{Label: fmt.Sprintf("before the drop, at revision %d", before.Revision), Revision: before.Revision}
	l, err := point.Locate(ctx, inv.Repo, point.Point{Timeline: at.Timeline, Revision: before.Revision},
		point.Options{})
	if err == nil {
		if a.Snapshot = l.Snapshot.ID; hasKeys(timeline.Backup{Manifest: l.Snapshot}) {
			return a, false
		}
	}
	all, _ := inv.Read(ctx, inv.On(at.Timeline)...) // what is unread has no manifest
	for _, b := range slices.Backward(all) {
		if hasKeys(b) {
			a.Snapshot = b.Entry.ID
			return a, true
		}
	}
	return a, false
}
