package retention

import (
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

const (
	// abandonedAfter is the age at which an unfinished plan is no longer executed. Without that bound, a plan
	// that no prune finishes, such as a damaged one, would be in the way for ever.
	abandonedAfter = 24 * time.Hour
	// sparedFor is well within the hour for which the retention keeps every backup, by the clock of the plan.
	sparedFor = 30 * time.Minute
)

// Removing reports whether a prune may be removing a backup without seeing a keep that is stored by now.
//
// This needs no lock. A prune stores its plan and then lists the keeps; a person stores a keep and then lists
// the plans. So at least one sees the other's object. The backup role can list plans, but cannot read them.
func (ps PrunePlans) Removing(ctx context.Context, id object.SnapshotID, now time.Time) (bool, error) {
	stored, err := object.ListNamed(ctx, ps.docs, object.PlansPrefix, object.ParsePlanKey)
	if err != nil {
		return false, err
	}
	for _, plan := range stored {
		if now.Sub(plan.Modified) > abandonedAfter {
			continue
		}
		switch _, err := ps.docs.Store.Head(ctx, prunedKey(plan.ID)); {
		case err == nil:
			continue
		case !errors.Is(err, store.NotFound):
			return false, err
		}
		p, err := ps.Read(ctx, plan.ID)
		if err != nil && object.SnapshotID(plan.ID).Time().Sub(id.Time()) > sparedFor ||
			err == nil && slices.ContainsFunc(p.Remove, func(rm Removal) bool { return rm.ID == id }) {
			return true, nil
		}
	}
	return false, nil
}
