package copies

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

// Lag is what awaits copying.
type Lag struct {
	// Waiting counts the backups and segments.
	Waiting int
	// Since is when the first store received the oldest of them; zero if there is none.
	Since time.Time
}

// At returns how long the oldest object has waited at a time.
func (l Lag) At(now time.Time) time.Duration {
	if l.Waiting == 0 {
		return 0
	}
	return max(0, now.Sub(l.Since))
}

func (l *Lag) add(stored time.Time) {
	if l.Waiting++; l.Waiting == 1 || stored.Before(l.Since) {
		l.Since = stored
	}
}

// CheckRelated refuses a repository that is neither empty nor a copy of the first one.
func CheckRelated(first, second *repo.Repo) error {
	a, _ := first.Identity()
	b, ok := second.Identity()
	if !ok || a.ClusterID == b.ClusterID && a.Created.Equal(b.Created) {
		return nil
	}
	return fail.Refused(fmt.Errorf("%s is not a copy of %s: it holds the repository of cluster %s (since %s)",
		second.Store(), first.Store(), b.ClusterID, b.Created.Format(time.DateOnly)),
		"give the copy an empty location; if the first store was lost, see docs/backup/copies.md")
}

// Measure lists both repositories. An object awaits copying if the copy has neither it nor a later one of its
// kind. Earlier ones were pruned there, or are damaged, which the copy job reports. Forged ones do not count.
func Measure(ctx context.Context, first, second *repo.Repo) (Lag, error) {
	if err := CheckRelated(first, second); err != nil {
		return Lag{}, err
	}
	have, there, err := repo.ComparedCatalogs(ctx, first, second)
	if err != nil {
		return Lag{}, err
	}
	backups, _ := afterLast(have.Backups(), repo.Entry.Stored, func(e repo.Entry) bool {
		twin, ok := there.Find(e.ID)
		return ok && twin.Complete()
	})
	waiting, err := repo.WithoutForged(ctx, first, &repo.Catalog{Entries: backups})
	if err != nil {
		return Lag{}, err
	}
	var lag Lag
	for _, e := range waiting.Entries {
		lag.add(e.Stored())
	}
	segs, last := afterLast(have.Segments, func(s object.Segment) time.Time { return s.Modified },
		func(s object.Segment) bool { return s.Copied })
	for batch, err := range repo.RemainingInBatches(ctx, first, segs) {
		if err == nil {
			waiting, err = repo.WithoutForged(ctx, first, &repo.Catalog{Segments: batch})
		}
		if err != nil {
			return Lag{}, err
		}
		for _, s := range waiting.Segments {
			if !s.Modified.Before(last) { // a fold has the time of its latest member
				lag.add(s.Modified)
			}
		}
	}
	return lag, nil
}

// afterLast returns when the last copied object was stored, and the others that were not stored before.
func afterLast[T any](all []T, stored func(T) time.Time, copied func(T) bool) (others []T, last time.Time) {
	for _, o := range all {
		if copied(o) && stored(o).After(last) {
			last = stored(o)
		}
	}
	done := func(o T) bool { return copied(o) || stored(o).Before(last) }
	return slices.DeleteFunc(slices.Clone(all), done), last
}
