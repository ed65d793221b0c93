package point

import (
	"context"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/backup/inventory"
)

// LocateListed is Locate without Options.Catalog, and returns the listing that it has made. A summary may
// shorten that listing, but supplies no segment that the point needs, and causes no error.
func LocateListed(ctx context.Context, r *repo.Repo, p Point, o Options) (*Located, *repo.Catalog, error) {
	from := object.RevisionMax
	for attempt := 1; ; attempt++ {
		c, err := inventory.Listed(ctx, r, from)
		if err != nil {
			return nil, nil, err
		}
		o.Catalog = c
		l, err := Locate(ctx, r, p, o)
		summarized := func(s object.Segment) bool { return c.Summarized(s.Timeline) > 0 }
		if !slices.ContainsFunc(c.Segments, summarized) || err == nil && l.restsOnListed(c, p) {
			return l, c, err
		}
		if from = 0; err == nil && attempt == 1 {
			from = l.lowestNeeded()
		}
	}
}

func (l *Located) lowestNeeded() object.Revision {
	return min(l.Revision, l.Snapshot.Database.Revision)
}

// restsOnListed reports whether a wrong summary in the catalog cannot have influenced the point.
func (l *Located) restsOnListed(c *repo.Catalog, p Point) bool {
	if c.Summarized(l.Timeline) >= l.lowestNeeded() || c.ImplausibleCount > 0 {
		return false
	}
	return !slices.ContainsFunc(c.Segments, func(s object.Segment) bool {
		if s.Timeline != l.Timeline { // it might have the same time
			return !p.Time.IsZero() && c.Summarized(s.Timeline) > 0
		}
		return s.Last > l.Top // a skipped segment might close the gap before it
	})
}
