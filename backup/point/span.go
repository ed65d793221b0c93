package point

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Span is a part of a timeline's history, with the objects that contain it.
type Span struct {
	Timeline object.Timeline `json:"timeline"`
	// Current is the timeline that continues now, if the span belongs to another one.
	Current object.Timeline `json:"current_timeline,omitzero"`
	// First and Last bound it, both included. First 0 includes what the snapshot holds from before Complete:
	// the last change of each key that has not changed since the snapshot's compaction.
	First object.Revision `json:"first"`
	Last  object.Revision `json:"last"`
	// Complete is the first revision from which on no change is missing.
	Complete object.Revision `json:"complete_from"`
	// Snapshot is nil if the segments alone hold the span.
	Snapshot *object.Manifest `json:"-"`
	// Segments can include folds.
	Segments []object.Segment `json:"-"`
	// Until is the time up to which changes are stored, if the span ends with the newest point.
	Until time.Time `json:"-"`
	// Notes are those of the point at its end, and name a snapshot that was passed over.
	Notes []string `json:"-"`

	reader
	all        []object.Segment   // of the timeline
	snaps      []*object.Manifest // likewise
	begin, end *Located           // begin is nil if the span begins as early as possible
}

// beforeRevision stands for a database as it was before a revision: only segments can lead on from it.
func beforeRevision(t object.Timeline, rev object.Revision) changelog.Snapshot {
	return changelog.Snapshot{
		Entry: repo.Entry{Timeline: t, Revision: rev - 1}, Compact: changelog.UnknownCompact,
	}
}

// Settle compares overlapping segments in the span, as Located.Settle does, and returns its notes.
func (s *Span) Settle(ctx context.Context) (notes []string, err error) {
	if err := requireIdentity(s.Segments, s.identities); err != nil || len(s.Segments) == 0 {
		return nil, err
	}
	base := beforeRevision(s.Timeline, s.First)
	if s.Snapshot != nil {
		base.Revision = s.Snapshot.Database.Revision
	}
	c := segmentChoice{
		reader: s.reader, base: s.Segments[0].First - 1, target: s.Last, all: s.all, chosen: s.Segments,
		choose: func(rest []object.Segment) ([]object.Segment, bool) {
			return coverBetween(base, rest, s.Last)
		},
	}
	if err := c.settleOverlaps(ctx); err != nil {
		return nil, err
	}
	s.all, s.Segments = c.all, c.chosen
	return append(c.notes, notesOf(c.disputes)...), nil
}

// Seen returns a function that returns when a revision of the span was seen, as closely as is known.
func (s *Span) Seen() func(context.Context, object.Revision) rebuild.Time {
	return newSeenTimes(s.reader, s.all, s.snaps).whenSeen
}

// Stored returns how many bytes are downloaded for the span.
func (s *Span) Stored() int64 {
	n := segmentBytes(s.Segments)
	if s.Snapshot != nil {
		n += s.Snapshot.Object.Size
	}
	return n
}

// LocateSpan locates the history between two restore points of one timeline: the changes after `since` (the
// zero point: as early as possible; a revision: including that one) up to `until` (the zero point: the
// newest). It refuses points as Locate does, and downloads no more.
func LocateSpan(ctx context.Context, r *repo.Repo, since, until Point, o Options) (*Span, error) {
	if o.Now.IsZero() {
		o.Now = time.Now()
	}
	if o.Catalog == nil && !since.isOpenStart() {
		if s, err := locateRecentSpan(ctx, r, since, until, o); s != nil || err != nil {
			return s, err
		}
	}
	return searchCatalog(ctx, r, o.Catalog, func(c *repo.Catalog) (*Span, error) {
		o.Catalog = c
		return locateSpanIn(ctx, r, since, until, o)
	})
}

// isOpenStart reports whether a span that begins at the point begins as early as possible.
func (p Point) isOpenStart() bool { return p.ID == "" && p.Revision == 0 && p.Time.IsZero() }

// locateSpanIn is LocateSpan in o.Catalog.
func locateSpanIn(ctx context.Context, r *repo.Repo, since, until Point, o Options) (_ *Span, err error) {
	c := *o.Catalog
	if c.Segments, err = repo.Unfold(ctx, r, c.Segments, namedFolds(until)); err != nil {
		return nil, err
	}
	if o.Catalog, err = WithoutSegments(&c, until.Without); err != nil {
		return nil, err
	}
	since.Without, until.Without = "", ""
	inv, err := timeline.InventoryOf(ctx, r, o.Catalog)
	if err != nil {
		return nil, err
	}
	end, err := Locate(ctx, inv.Repo, until, o)
	if err != nil {
		return nil, err
	}
	begin, first, err := locateStart(ctx, inv.Repo, since, end, o)
	if err != nil {
		return nil, err
	}
	l := locator{
		reader: end.reader, catalog: o.Catalog, inventory: inv, point: Point{Timeline: end.Timeline},
		Options: o,
	}
	if err := l.readManifests(ctx); err != nil {
		return nil, err
	}
	s, err := l.unlockedSpan(ctx, end, first)
	if err != nil {
		return nil, err
	}
	s.reader, s.Current, s.all = end.reader, end.Current, end.segments
	s.Notes = slices.Concat(end.Notes, s.Notes)
	s.begin, s.end = begin, end
	if until.isNewest() && until.ID == "" {
		s.Until = end.AsOf
	}
	for _, m := range l.manifests {
		s.snaps = append(s.snaps, m)
	}
	return s, nil
}

// locateStart returns a span's first point and first revision; zero if it begins as early as possible.
func locateStart(ctx context.Context, r *repo.Repo, since Point, end *Located, o Options) (*Located,
	object.Revision, error,
) {
	if since.isOpenStart() {
		return nil, 0, nil
	}
	if since.ID == "" && since.Timeline == (object.Timeline{}) {
		since.Timeline = end.Timeline
	}
	begin, err := Locate(ctx, r, since, o)
	if err != nil {
		return nil, 0, err
	}
	if begin.Timeline != end.Timeline || begin.Revision > end.Revision {
		return nil, 0, fail.New(fail.Usage,
			fmt.Errorf("revision %d of timeline %s is not before revision %d of timeline %s",
				begin.Revision, begin.Timeline, end.Revision, end.Timeline),
			hint.F("choose an earlier start; `{steward backup list}` shows what is available"))
	}
	if since.Revision == 0 {
		return begin, begin.Revision + 1, nil
	}
	return begin, begin.Revision, nil
}

// span chooses the objects to read, with one snapshot at most, as each is a separate download.
func (l *locator) span(end *Located, first object.Revision) (*Span, error) {
	var best *Span
	segs, _ := changelog.PreferOldest(l.catalog.SegmentsOf(end.Timeline))
	consider := func(from changelog.Snapshot, complete object.Revision) {
		p, err := changelog.Cover([]changelog.Snapshot{from}, segs, end.Timeline, end.Revision)
		if err != nil {
			return
		}
		next := &Span{
			Timeline: end.Timeline, First: first, Last: end.Revision, Complete: complete,
			Snapshot: l.manifests[from.ID], Segments: p.Segments,
		}
		if best == nil || cmp.Or(cmp.Compare(next.Complete, best.Complete),
			cmp.Compare(next.Stored(), best.Stored())) < 0 {
			best = next
		}
	}
	if first > 0 { // perhaps the segments alone
		consider(beforeRevision(end.Timeline, first), first)
	}
	found, earliest := l.spanSnapshots(segs, end, first)
	for _, s := range found {
		consider(s, max(first, s.Compact+1))
	}
	if best == nil {
		return nil, fail.Refused(
			fmt.Errorf(
				"the history from revision %d to %d is incomplete: the part that leads to %d begins at %d",
				first, end.Revision, end.Revision, earliest),
			fmt.Sprintf("--from-revision %d, or an earlier end with --to-revision", earliest))
	}
	return best, nil
}

// spanTried is how many snapshots that reach back equally far are compared by their downloads.
const spanTried = 16

// spanSnapshots returns the snapshots that a span can begin with: those that lead to its end and reach back
// to its beginning, or the furthest; of many the newest. earliest is the first revision from which on any of
// them has every change.
func (l *locator) spanSnapshots(segs []object.Segment, end *Located,
	first object.Revision,
) (found []changelog.Snapshot, earliest object.Revision) {
	earliest = end.Revision + 1
	reach := changelog.Reach(segs)
	complete := func(s changelog.Snapshot) object.Revision { return max(first, s.Compact+1) }
	for _, s := range l.snaps {
		if s.Timeline == end.Timeline && (s.Revision <= end.Revision && reach(s.Revision) >= end.Revision ||
			s.Revision > end.Revision && s.Compact <= end.Revision) {
			found = append(found, s)
			earliest = min(earliest, complete(s))
		}
	}
	found = slices.DeleteFunc(found, func(s changelog.Snapshot) bool {
		return complete(s) > earliest || first > 0 && complete(s) > first
	})
	slices.SortFunc(found, func(a, b changelog.Snapshot) int {
		return cmp.Or(cmp.Compare(b.Revision, a.Revision), cmp.Compare(a.ID, b.ID))
	})
	// A still older snapshot only adds segments, and each candidate costs the listing of a fold.
	if i := slices.IndexFunc(found, func(s changelog.Snapshot) bool { return s.Revision < first }); i >= 0 {
		found = found[:i+1]
	}
	return found[:min(len(found), spanTried)], earliest
}
