package repo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	// LongLog is the number of segments from which a summary is stored and looked for. It is less than a
	// page.
	LongLog = 500
	// singleBatches is how many batches stay unfolded after a summary: a restore would list them again.
	singleBatches = 4
)

// RecentCatalog is FoldedCatalog at the cost of what is new. It takes segments from the stored summary if
// they end before both the revision and the newest snapshot of their timeline. It lists everything else.
func RecentCatalog(ctx context.Context, r *Repo, from object.Revision) (*Catalog, error) {
	c, err := recentCatalog(ctx, r, from, r.foldJudged, r.judgeBatch)
	return settleFolds(ctx, r, c, err)
}

// Summarized returns the revision up to which segments of a timeline were not listed, but taken from a
// summary; 0 if none were. Such a segment may have been deleted since.
func (c *Catalog) Summarized(t object.Timeline) object.Revision { return c.summarized[t] }

// recentCatalog begins a full listing, so that a short log costs no request for a summary.
func recentCatalog(ctx context.Context, r *Repo, from object.Revision,
	process, first func([]object.Segment) []object.Segment,
) (*Catalog, error) {
	l, asked := newCatalogBuilder(ctx, r, process), false
	for info, err := range l.objects(ctx) {
		if err != nil {
			return nil, err
		}
		if l.addObject(info, false); asked || len(l.catalog.Segments) < LongLog {
			continue
		}
		asked = true
		skip := ReadSummary(ctx, r.docs).Runs.Only(func(s object.Segment) bool { return s.Last < from })
		if len(skip) == 0 {
			continue
		}
		short := newCatalogBuilder(ctx, r, process)
		short.segments.first = first
		if c, err := short.listSettled(ctx, skip, nil); !errors.Is(err, ErrStaleSummary) {
			return c, err
		}
	}
	return l.finishCatalog(ctx)
}

// listSettled skips the runs of a stored summary. That is stale if the newest snapshot needs any of them.
func (l *catalogBuilder) listSettled(ctx context.Context, skip SegmentRuns,
	known []store.Info,
) (*Catalog, error) {
	c, err := l.listAround(ctx, skip.ByDay(), known)
	if err != nil {
		return nil, err
	}
	for t, through := range c.summarized {
		later := func(e Entry) bool { return e.Complete() && e.Timeline == t && e.Revision > through }
		if !slices.ContainsFunc(c.Entries, later) {
			return nil, ErrStaleSummary
		}
	}
	return c, nil
}

// listAround returns a catalog for which the runs were not listed. known is that of SummaryListing.
func (l *catalogBuilder) listAround(ctx context.Context, skip SegmentRuns,
	known []store.Info,
) (*Catalog, error) {
	r, c := l.repo, l.catalog
	r.expireAdoptions()
	skip, err := judgeRuns(ctx, r, skip)
	if err == nil {
		err = SummaryListing{
			Store: r.docs.Store, Skip: skip, Known: known, Skipped: l.addSkipped,
			Listed: func(info store.Info) error {
				err := r.loadAdoptions(ctx, info.Key)
				if l.addObject(info, false); c.Objects%FoldBatchSize == 0 {
					extendTimeout(ctx)
				}
				return err
			},
		}.Run(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("list repository %q: %w", r.docs.Cluster, err)
	}
	return l.finishCatalog(ctx)
}

func (l *catalogBuilder) addSkipped(segs []object.Segment) {
	c := l.catalog
	for _, s := range segs {
		if c.summarized == nil {
			c.summarized = map[object.Timeline]object.Revision{}
		}
		c.Objects, c.Bytes = c.Objects+CountSegments(s), c.Bytes+s.Size
		c.summarized[s.Timeline] = max(c.summarized[s.Timeline], s.Last)
	}
	l.skipped = append(l.skipped, segs...)
}

// judgeRuns returns the parts of runs that count under today's pins and revocations.
func judgeRuns(ctx context.Context, r *Repo, runs SegmentRuns) (out SegmentRuns, _ error) {
	for _, run := range runs {
		run = slices.Clone(run)
		for i, s := range run {
			named, checked := s, true
			if s.Fold != nil { // its members have the signer of the segment after them
				named, checked = run[i+1], s.Judged != nil && s.Judged.State == trust.Trusted
			}
			if err := r.loadAdoptions(ctx, named.Key); err != nil {
				return nil, err
			}
			named.Judged, named.Modified = nil, s.Modified
			v := r.JudgeSegment(named)
			if !checked && r.Trust().Decided() {
				v = trust.Verdict{State: trust.Unknown}
			}
			run[i].Judged = &v
		}
		out = append(out, run)
	}
	return out.Only(func(s object.Segment) bool { return r.Trust().Decides(*s.Judged) }), nil
}

// RenewSummary replaces the stored summary with that of a FoldedCatalog, if the change log is long.
func RenewSummary(ctx context.Context, r *Repo, c *Catalog) error {
	if CountSegments(c.Segments...) < LongLog {
		return nil
	}
	runs, err := settledRuns(ctx, r, c)
	if err != nil {
		return err
	}
	return writeSummary(ctx, r, Summary{Listed: time.Now(), Runs: runs})
}

// writeSummary does not replace a summary with one that other hosts would ignore.
func writeSummary(ctx context.Context, r *Repo, s Summary) error {
	if key, ignored := r.Trust().IgnoredElsewhere(); ignored && !r.Trust().Ring.IsHostElsewhere(key) {
		return nil
	}
	return WriteSummary(ctx, r.docs, s)
}

// settledRuns returns the runs that end before the newest snapshot that counts on their timeline.
func settledRuns(ctx context.Context, r *Repo, c *Catalog) (SegmentRuns, error) {
	newest := map[object.Timeline]object.Revision{}
	for i, s := range c.Segments {
		if i > 0 && c.Segments[i-1].Timeline == s.Timeline {
			continue
		}
		backups := c.filter(func(e Entry) bool { return e.Complete() && e.Timeline == s.Timeline })
		slices.SortFunc(backups, func(a, b Entry) int { return compareProgress(b, a) })
		at, _, err := FirstThatCounts(ctx, r, backups, true)
		if err != nil {
			return nil, err
		}
		if at >= 0 {
			newest[s.Timeline] = backups[at].Revision
		}
	}
	settled := func(s object.Segment) bool { return s.Last < newest[s.Timeline] }
	segs, err := TryUnfold(ctx, r, c.Segments, func(s object.Segment) bool {
		next, _ := object.ParseSegmentKey(s.Fold.Before) // a run cannot end with a fold
		return s.First < newest[s.Timeline] && !settled(next)
	})
	return SegmentRunsOf(r.judgeBatch(slices.Clone(segs)), c.oddKeys(), settled).Only(settled), err
}

// oddKeys returns the objects that every listing must meet, in order to report them.
func (c *Catalog) oddKeys() []string {
	keys := slices.Clone(c.Strange)
	for _, o := range c.Implausible {
		keys = append(keys, o.Key)
	}
	return keys
}
