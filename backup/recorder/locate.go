package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
)

// checkMax is how many revisions are read again to compare the noted one; beyond that, none is compared.
const checkMax = 100000

// follower decides whether and how the log follows the history of m's cluster: when a session begins (locate)
// and after it has ended (conclude). The other methods need mu.
type follower struct {
	*openLog
	m *member
	// history is that of the store, if this session has read it.
	history *timeline.History
	// absent means that the last session ended with a problem.
	absent bool
	// cut means that this session has ended the timeline.
	cut bool
	// snapshot is the revision of a snapshot at or beyond the log's end, if this session has found one.
	snapshot object.Revision
}

// locate finds the log's end. After the first time it only checks that the cluster still continues it, unless
// the store did not answer then.
func (f *follower) locate(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.known.located {
		if why := f.contradiction(f.m); why != "" {
			if err := f.contradicted(ctx, why); err != nil {
				return err
			}
		}
	}
	if f.known.located && !f.known.away {
		return nil
	}
	c, h, err := f.trustedCatalog(ctx, f.m.cluster)
	var t object.Timeline
	var rec coord.Recorded
	if err == nil {
		t, rec, err = f.askStore(ctx, c)
	}
	if err != nil {
		if _, final := errors.AsType[*refusedError](err); final {
			return err
		}
		if f.missedStore = true; f.known.located {
			return nil // it continues without the store
		}
		return f.resumeSpool(ctx, err)
	}
	missed := f.missedStore
	if f.missedStore = false; missed && !f.holdsTurn() && !f.beside.Load() {
		return &refusedError{errOtherTurn} // the store can now say whose turn it is
	}
	f.history = h
	// Another recorder may be further than the cluster was when we connected.
	if f.m.rev, f.m.term, err = f.m.newest(ctx); err != nil {
		return err
	}
	if err := f.sealTail(); err != nil {
		return err
	}
	if err := f.checkStanding(ctx, h, rec); err != nil {
		return err
	}
	if f.ended != nil && f.ended.Timeline == t && rec.Ended == "" {
		rec.Ended = f.ended.Ended
		if err := f.o.Repo.Marks().PutRecorded(ctx, *f.ended); err != nil {
			return err
		}
		f.queue.noteEnded(*f.ended, true)
	}
	if rec.Ended != "" {
		t.Cut++
		return f.beginTimeline(ctx, t, f.m)
	}
	return f.resumeStored(ctx, c, t, rec)
}

// askStore returns the cluster's timeline and how far its log has come.
func (f *follower) askStore(ctx context.Context, c *repo.Catalog) (t object.Timeline, rec coord.Recorded,
	err error,
) {
	id := f.m.cluster
	t = object.Timeline{Cluster: id, Cut: max(1, c.CutOf(id))}
	if e, ok := c.NewestOf(id); ok {
		t.Cut = max(t.Cut, e.Timeline.Cut)
	}
	if waits, _ := f.queue.newest(id); waits.Cut > t.Cut {
		t = waits
	}
	rec, _, err = f.o.Repo.Marks().Recorded(ctx, t)
	return t, rec, err
}

// trustedCatalog returns the catalog without forged backups and segments: those of later revisions or
// timelines would end the existing log. It refuses a cluster that does not belong here.
func (f *follower) trustedCatalog(ctx context.Context, id object.ClusterID,
) (*repo.Catalog, *timeline.History, error) {
	c, err := repo.RecentCatalog(ctx, f.o.Repo, object.RevisionMax)
	if err != nil {
		return nil, nil, err
	}
	h, err := f.admit(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	past, err := repo.ReadPast(ctx, f.o.Repo, c, id)
	if err != nil {
		return nil, nil, err
	}
	return repo.WithoutForgedSegments(f.o.Repo, past.Catalog), h, nil
}

// resumeStored continues the timeline's log where the store and the spool end.
func (f *follower) resumeStored(ctx context.Context, c *repo.Catalog, t object.Timeline,
	rec coord.Recorded,
) error {
	waiting, stored := f.queue.segmentsOf(t), c.SegmentsOf(t)
	segs := append(slices.Clone(waiting), stored...)
	have, users := f.readSnapshot(ctx, c, t, &rec)
	var err error
	if len(segs) > 0 {
		if have, err = f.afterGaps(ctx, t, lastOf(segs), rec); err != nil {
			return err
		}
	}
	k := &f.known
	switch {
	case have == 0:
		return f.beginTimeline(ctx, t, f.m)
	case len(segs) == 0:
		have, err = f.restartEmpty(ctx, t, have, rec)
	case k.located && k.away && k.timeline == t && f.tail.have >= have:
		have, k.away = f.tail.have, false
		k.from, k.highest, k.term = cmp.Or(rec.From, k.from), max(k.highest, rec.Highest),
			max(k.term, rec.RaftTerm)
	default:
		err = f.resumeAt(t, have, f.m, f.withSpoolEnd(rec, t))
		f.learnEnd(segs)
	}
	if err != nil {
		return err
	}
	k.users.measureBy(users)
	members, _ := f.m.listMembers(ctx) // without them, the data are still compared
	revived := cmp.Or(f.history.Revived(t, members), f.history.Returned(t))
	if revived != "" {
		return cmp.Or(f.cutTimeline(ctx, revived), errors.New(revived))
	}
	ws := changelog.Windows(changelog.SnapshotsOf(c), segs)
	if !slices.ContainsFunc(ws, func(w changelog.Window) bool { return w.Timeline == t && w.To >= have }) {
		f.demandSnapshot(SignalFirst, have,
			"no full snapshot leads to revision %d, where the change log continues", have)
	} else if f.history.Overtaken(t) {
		f.demandSnapshot(SignalFirst, 0, "timeline %s is recorded again, and is not yet the default", t)
	}
	if why := f.contradiction(f.m); why != "" {
		return cmp.Or(f.contradicted(ctx, why), errors.New(why)) // locate again, on the next timeline
	}
	return nil
}

// afterGaps returns where a log continues that ends before a gap: after the gap if it cannot be filled,
// because of its content or because etcd has compacted it; otherwise where the log ended.
func (f *follower) afterGaps(ctx context.Context, t object.Timeline, have object.Revision,
	rec coord.Recorded) (
	object.Revision, error,
) {
	gaps := append(slices.Clone(rec.Gaps), f.spooledGaps(t)...)
	slices.SortFunc(gaps, func(a, b coord.RecordedGap) int { return cmp.Compare(a.From, b.From) })
	for _, g := range gaps {
		if g.Final && g.From <= have+1 && g.To > have && g.To <= f.m.rev {
			have = g.To
		}
	}
	to := have
	for _, g := range gaps {
		if g.From <= to+1 {
			to = max(to, g.To)
		}
	}
	if to == have || f.m.rev < to {
		return have, nil
	}
	if f.m.rev-have > f.o.CatchUpMax {
		return to, nil
	}
	held, err := f.m.holds(ctx, have+1)
	if err != nil || held {
		return have, err
	}
	return to, nil
}

// lastOf returns the last revision that segments hold, or 0.
func lastOf(segs []object.Segment) (last object.Revision) {
	for _, s := range segs {
		last = max(last, s.Last)
	}
	return last
}

// restartEmpty begins a log without any stored segment: where it was begun before, where it ended before
// its segments were pruned, or else after the newest snapshot.
func (f *follower) restartEmpty(ctx context.Context, t object.Timeline, snapshot object.Revision,
	rec coord.Recorded,
) (have object.Revision, err error) {
	have = snapshot
	end := max(rec.From, rec.Through)
	if end > 0 && end < have {
		have = end
	}
	rec.From = have
	if err := f.resumeAt(t, have, f.m, rec); err != nil || have == end {
		return have, err
	}
	return have, f.putMark(ctx)
}

// newestSnapshot returns the timeline's complete snapshot of the highest revision, which is 0 without one.
func newestSnapshot(c *repo.Catalog, t object.Timeline) (newest repo.Entry) {
	for _, e := range c.Backups() {
		if e.Timeline == t && e.Revision >= newest.Revision {
			newest = e
		}
	}
	return newest
}

// readSnapshot returns the newest snapshot's revision, or 0, and its users: changes are measured by what
// would be restored.
func (f *follower) readSnapshot(ctx context.Context, c *repo.Catalog, t object.Timeline,
	rec *coord.Recorded,
) (object.Revision, usersLog) {
	e := newestSnapshot(c, t)
	if e.Revision == 0 {
		return 0, usersLog{}
	}
	m, err := f.o.Repo.Manifest(ctx, e)
	if err != nil {
		f.o.Log.Warn("manifest of the newest snapshot not readable", "snapshot", string(e.ID), "error", err)
		return e.Revision, usersLog{}
	}
	f.based, f.basedAt, f.basedKeys = m.Database.Size, e.Revision, m.Database.Keys
	rec.RaftTerm = max(rec.RaftTerm, m.Source.RaftTerm)
	return e.Revision, usersLog{last: timeline.UsersOf(m), at: timeline.PositionOf(m)}
}

// resumeSpool continues without the store if the spool says where. err is the store's.
func (f *follower) resumeSpool(ctx context.Context, err error) error {
	t, have := f.queue.newest(f.m.cluster)
	if have == 0 || f.ended != nil && f.ended.Timeline == t {
		return err
	}
	end, _ := f.queue.endOf(t)
	f.o.Log.Warn("store unreachable, recording from the end of the spool", "timeline", t.String(), "revision",
		int64(have), "error", err)
	if err := f.resumeAt(t, have, f.m, end); err != nil {
		return err
	}
	f.learnEnd(f.queue.segmentsOf(t))
	f.known.away = true
	if why := f.contradiction(f.m); why != "" {
		f.endTimeline(ctx, why)
		return fmt.Errorf("%s, and the store does not answer: %w", why, err)
	}
	return nil
}

// withSpoolEnd adds to a mark what the spool's end knows better. Whatever the store knows of a later revision
// was recorded by another daemon.
func (f *follower) withSpoolEnd(rec coord.Recorded, t object.Timeline) coord.Recorded {
	end, ok := f.queue.endOf(t)
	if !ok {
		return rec
	}
	if end.Check >= rec.Check {
		rec.Check, rec.CheckSHA256 = end.Check, end.CheckSHA256
	}
	rec.RaftTerm, rec.Highest = max(rec.RaftTerm, end.RaftTerm), max(rec.Highest, end.Highest)
	return rec
}

// awaitStore ends the session when the store answers again, so that the log is located there.
func (s *session) awaitStore(ctx context.Context) {
	for range ticks(ctx, s.r.o.Progress) {
		s.r.mu.Lock()
		away, t := s.r.known.away, s.r.known.timeline
		s.r.mu.Unlock()
		if !away {
			return
		}
		ask, cancel := context.WithTimeout(ctx, askTimeout)
		_, _, err := s.r.o.Repo.Marks().Recorded(ask, t)
		cancel()
		if err == nil {
			s.cancel(errAgain)
			return
		}
	}
}
