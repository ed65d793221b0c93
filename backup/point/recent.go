package point

import (
	"cmp"
	"context"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
)

// LocateListed is Locate without Options.Catalog, and returns the listing that it has made. A summary may
// shorten that listing, but supplies no segment that the point needs, and causes no error.
func LocateListed(ctx context.Context, r *repo.Repo, p Point, o Options) (*Located, *repo.Catalog, error) {
	from := object.RevisionMax
	for attempt := 1; ; attempt++ {
		c, err := timeline.ListedCatalog(ctx, r, from)
		if err != nil {
			return nil, nil, err
		}
		o.Catalog = c
		l, err := Locate(ctx, r, p, o)
		if !hasSummarized(c) || err == nil && l.restsOnListed(c, p) {
			return l, c, err
		}
		if from = 0; err == nil && attempt == 1 {
			from = l.lowestNeeded()
		}
	}
}

func (l *Located) lowestNeeded() object.Revision {
	return min(l.Revision, cmp.Or(l.unlocking.base, l.Snapshot.Database.Revision))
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

// locateRecentSpan is LocateSpan in a listing that a summary shortens, as in LocateListed. It returns nil if
// only a full listing can tell. Its error is that of a listing, or of a search that no summary has touched.
func locateRecentSpan(ctx context.Context, r *repo.Repo, since, until Point, o Options) (*Span, error) {
	from := object.RevisionMax
	for range 2 {
		c, err := timeline.ListedCatalog(ctx, r, from)
		if o.Catalog = c; err != nil {
			return nil, err
		}
		if !hasSummarized(c) {
			return LocateSpan(ctx, r, since, until, o)
		}
		s, _ := locateSpanIn(ctx, r, since, until, o) // a summary must cause no error
		if s == nil {
			break
		}
		from = min(s.begin.lowestNeeded(), s.end.lowestNeeded())
		if s.Snapshot != nil {
			from = min(from, s.Snapshot.Database.Revision)
		}
		if c.Summarized(s.Timeline) < from && s.end.restsOnListed(c, until) {
			return s, nil
		}
	}
	return nil, nil
}

func hasSummarized(c *repo.Catalog) bool {
	isSummarized := func(s object.Segment) bool { return c.Summarized(s.Timeline) > 0 }
	return slices.ContainsFunc(c.Segments, isSummarized)
}
