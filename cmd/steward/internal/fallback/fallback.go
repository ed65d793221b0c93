// Package fallback chooses the copy that stands in for a first store that is down or lacks a restore point.
package fallback

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
)

// Request describes the stores, and the point to find in them.
type Request struct {
	// Copies are the names of the stores that can stand in.
	Copies []string
	// Open returns the repository in a copy, or in [copies.First].
	Open func(ctx context.Context, name string) (*repo.Repo, error)
	// Point is the restore point. The zero value only needs a backup.
	Point   point.Point
	Options point.Options
	// Skipped is called for each copy that cannot be used.
	Skipped func(name string, why error)
}

// Choice is the copy to use. The zero value keeps the first store.
type Choice struct {
	Copy string
	// Newest is the time of the copy's newest data.
	Newest time.Time
	// Why is the problem of the first store, and FirstDown reports whether it is unreachable.
	Why       error
	FirstDown bool
}

// Choose returns the newest copy that has the point, unless the first store has it. If that store is down and
// no copy can be used, it returns the store's error.
func Choose(ctx context.Context, q Request) (Choice, error) {
	first, why := q.Open(ctx, copies.First)
	if why == nil {
		why = locateIn(ctx, first, q.Point, q.Options)
	}
	down := copies.Down(why)
	if ctx.Err() != nil || !down && (first == nil || !copies.Lacks(q.Point, why)) {
		return Choice{}, ctx.Err()
	}
	if name, newest := q.newestCopy(ctx, down); name != "" {
		return Choice{Copy: name, Newest: newest, Why: why, FirstDown: down}, nil
	}
	if down && ctx.Err() == nil {
		return Choice{}, why
	}
	return Choice{}, ctx.Err()
}

// locateIn returns why a repository cannot provide a point. For the newest one, any backup will do.
func locateIn(ctx context.Context, r *repo.Repo, at point.Point, o point.Options) error {
	if at.ID != "" || at.Revision != 0 || !at.Time.IsZero() {
		_, err := point.Locate(ctx, r, at, o)
		return err
	}
	c, err := repo.BackupCatalog(ctx, r)
	if err == nil && len(c.Backups()) == 0 {
		err = fmt.Errorf("%w in %s", point.ErrNone, r.Store())
	}
	return err
}

// newestCopy returns the copy with the newest data among those that have a point; "" if none does. If the
// first store is down, a copy without the point is better than none: it names its nearest restore points.
func (q Request) newestCopy(ctx context.Context, down bool) (name string, newest time.Time) {
	found := false
	for _, cp := range q.Copies {
		r, err := q.Open(ctx, cp)
		var its time.Time
		if err == nil {
			its, err = copies.Newest(ctx, r)
		}
		if err == nil && its.IsZero() {
			err = fmt.Errorf("%w in %s", point.ErrNone, r.Store())
		}
		if err != nil {
			q.Skipped(cp, err)
			continue
		}
		has := locateIn(ctx, r, q.Point, q.Options) == nil
		if has && !found || has == found && (has || down) && its.After(newest) {
			name, newest, found = cp, its, has
		}
	}
	return name, newest
}
