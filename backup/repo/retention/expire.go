package retention

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// planAge is how long a finished plan stays. It names every segment that it removes: up to 2 MB for a day.
const planAge = 30 * 24 * time.Hour

// Expire removes old finished plans, unless the store forbids that.
func (ps PrunePlans) Expire(ctx context.Context, now time.Time) error {
	finished, err := object.ListNamed(ctx, ps.docs, prunedPrefix, func(key string) (object.SnapshotID, error) {
		return object.ParseDocumentKey(key, prunedPrefix, object.ParseSnapshotID,
			func(id object.SnapshotID) string { return prunedKey(string(id)) })
	})
	if err != nil {
		return err
	}
	for _, mark := range finished {
		if now.Sub(mark.ID.Time()) < planAge {
			continue
		}
		// The mark is last: without it, the plan would be resumed.
		for _, key := range []string{object.PlanKey(string(mark.ID)), mark.Key} {
			err := ps.docs.Store.Delete(ctx, key)
			if errors.Is(err, store.Denied) || errors.Is(err, store.Locked) {
				return nil
			}
			if err != nil {
				return fmt.Errorf("remove prune plan %s: %w", mark.ID, err)
			}
		}
	}
	return nil
}
