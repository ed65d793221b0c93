package point

import (
	"context"
	"slices"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// ReadRecorded reads the recorders' marks. Without permission to read them, there are none.
func ReadRecorded(ctx context.Context, r *repo.Repo, c *repo.Catalog) ([]coord.Recorded, error) {
	all := make([]coord.Recorded, len(c.Recorded))
	err := Each(ctx, c.Recorded, func(ctx context.Context, i int, t object.Timeline) error {
		rec, _, err := r.Marks().Recorded(ctx, t)
		if store.KindOf(err) == store.Denied {
			return nil
		}
		all[i] = rec
		return err
	})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(rec coord.Recorded) bool { return rec.Timeline == object.Timeline{} }),
		nil
}

// ReadSuccessors reads the records of restores. Unreadable ones count as none.
func ReadSuccessors(ctx context.Context, r *repo.Repo) ([]repo.Successor, error) {
	all, _, _, err := r.Successors(ctx)
	if _, about := damage.Of(ctx, err); about || store.KindOf(err) == store.Denied {
		return nil, nil
	}
	return all, err
}
