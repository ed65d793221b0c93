package repo

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// A View is a repository whose documents are those of a catalog's listing, each read once. It is for reports.
// After a write or Close, it is the plain repository.
type View struct {
	Repo    *Repo
	Catalog *Catalog
	mirror  *Mirror
}

func newView(r *Repo, c *Catalog) *View {
	m := NewMirror(r.docs.Store, c.others)
	return &View{Through(r, m), c, m}
}

// Through returns the same repository, reached through a wrapper of r.Store().
func Through(r *Repo, st store.Store) *Repo {
	seen := *r
	seen.docs = r.docs.Through(st)
	return &seen
}

// Close ends the use of the listing.
func (v *View) Close() { v.mirror.Close() }

// reported are the documents below coordination/ that a report reads.
var reported = []string{
	"daemons/", "drills/", "findings/", "history/", "identities/", "pause.json", "recorded/", "retention/",
	"settings/", "verified/changes/",
}

// OpenView returns a view of a RecentCatalog. It reads at once what a report on the last backups needs; 0
// means all.
func OpenView(ctx context.Context, r *Repo, last int) (*View, error) {
	c, err := RecentCatalog(ctx, r, object.RevisionMax)
	if err != nil {
		return nil, err
	}
	var keys []string
	for _, info := range c.others {
		below := func(p string) bool { return strings.HasPrefix(info.Key, object.CoordinationPrefix+p) }
		if slices.ContainsFunc(reported, below) || strings.HasPrefix(info.Key, successorsPrefix) {
			keys = append(keys, info.Key)
		}
	}
	backups := c.Backups()
	for i, e := range slices.Backward(backups) {
		// The history is judged by both ends of each timeline.
		if last == 0 || i >= len(backups)-last || i == 0 || backups[i-1].Timeline != backups[i+1].Timeline {
			keys = append(keys, e.Manifest.Key, coord.VerifiedKey(e.ID))
		}
	}
	v := newView(r, c)
	v.mirror.Prefetch(ctx, keys)
	return v, nil
}

const (
	// relistAfter is when an Observer lists everything again. A daily verification does that before.
	relistAfter = 25 * time.Hour
	// shortLog is the number of segments below which an Observer always lists everything.
	shortLog = 200
)

// An Observer lists one repository repeatedly, at the cost of what is new, and keeps the stored summary up to
// date. The zero value is ready. Only Recheck may be called concurrently.
type Observer struct {
	last    *View
	seen    SegmentRuns // of the last catalog
	settled Summary     // as last read or made
	checked time.Time   // when all was listed that is not settled
	recheck atomic.Bool
}

// Recheck makes the next view list all segments after the newest snapshot.
func (o *Observer) Recheck() { o.recheck.Store(true) }

// View returns the present state. Segments after the newest snapshot were listed within maxAge.
func (o *Observer) View(ctx context.Context, r *Repo, maxAge time.Duration) (*View, error) {
	if o.last == nil {
		o.settled = ReadSummary(ctx, r.docs)
	}
	if o.recheck.Swap(false) {
		o.checked = time.Time{}
	}
	thorough := time.Since(o.checked) >= maxAge || o.seen.Count() < shortLog
	contradicted, err := o.advance(ctx, r, thorough)
	if err == nil && contradicted {
		_, err = o.advance(ctx, r, true)
	}
	if err != nil {
		o.Recheck()
		return nil, err
	}
	return o.last, nil
}

// advance makes the next view. It reports whether another host has stored a different summary.
func (o *Observer) advance(ctx context.Context, r *Repo, thorough bool) (contradicted bool, _ error) {
	began := time.Now()
	c, err := o.listCatalog(ctx, r, thorough)
	if c, err = settleFolds(ctx, r, c, err); err != nil {
		return false, err
	}
	v, previous, full := newView(r, c), o.last, c.summarized == nil
	o.last, o.seen = v, SegmentRunsOf(c.Segments, c.oddKeys(), EveryFold)
	if previous != nil {
		v.mirror.Inherit(previous.mirror)
		if !full && !SameVersion(v.mirror.Find(SummaryKey), previous.mirror.Find(SummaryKey)) {
			own := o.settled
			if o.settled = ReadSummary(ctx, r.docs); !o.settled.Runs.SameEnds(own.Runs) {
				return true, nil
			}
		}
	}
	if !thorough && !full {
		return false, nil
	}
	newest, _ := c.Newest()
	v.mirror.Forget(newest.Manifest.Key) // no listing shows a lost permission or a disabled key
	o.checked = began
	return false, o.updateSummary(ctx, r, full)
}

func (o *Observer) listCatalog(ctx context.Context, r *Repo, thorough bool) (*Catalog, error) {
	var known []store.Info
	if o.last != nil {
		known = o.last.Catalog.others
	}
	var c *Catalog
	l, err := newCatalogBuilder(ctx, r, r.foldJudged), ErrStaleSummary
	if !thorough {
		c, err = l.listAround(ctx, o.seen, known)
	} else if len(o.settled.Runs) > 0 && time.Since(o.settled.Listed) < relistAfter {
		c, err = l.listSettled(ctx, o.settled.Runs, known)
	}
	if errors.Is(err, ErrStaleSummary) {
		return r.catalog(ctx, r.foldJudged)
	}
	return c, err
}

// updateSummary stores the summary of the last view, if that has news. full says that it skipped nothing.
func (o *Observer) updateSummary(ctx context.Context, r *Repo, full bool) error {
	if CountSegments(o.last.Catalog.Segments...) < LongLog {
		o.settled = Summary{}
		return nil
	}
	runs, err := settledRuns(ctx, o.last.Repo, o.last.Catalog)
	if err != nil {
		return err
	}
	news := full && len(runs) > 0 || !runs.SameEnds(o.settled.Runs)
	if o.settled.Runs = runs; full {
		o.settled.Listed = o.checked
	}
	if missing := o.last.mirror.Find(SummaryKey).Key == ""; news || missing && len(runs) > 0 {
		_ = writeSummary(ctx, r, o.settled) // a role that cannot write keeps it in memory
	}
	return nil
}
