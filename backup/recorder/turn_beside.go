package recorder

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
)

// A lease shows only that its holder lives. Whether that one stores the cluster's writes shows in the store,
// so waiting recorders look there. If it does not, one of them records beside it, under a second lease.

const (
	// lateAfter is how long after its flush a write may still be missing in the store. With the default
	// flush, that leaves a second recorder half a minute.
	lateAfter = 20 * time.Second
	// listedMax bounds one listing of new segments, and straddle is how far before a mark it begins.
	listedMax = 5000
	straddle  = 1000
	// marksMax is how many marks are read to find one that counts.
	marksMax = 32
	// ownMax is how many of its own segments a recorder recognizes.
	ownMax = 256
)

// A sighting is a revision of the cluster, and when it was first seen.
type sighting struct {
	revision object.Revision
	at       time.Time
}

// overseer compares the cluster with what another recorder stores. It asks the store only when a write is
// overdue, and once for each of that recorder's marks.
type overseer struct {
	*openLog
	unseen []sighting // not seen in the store yet, oldest first
	looked time.Time

	timeline object.Timeline // the cluster's newest; zero if it has none
	stored   object.Revision
	last     object.Segment // the one that goes furthest; zero if none was listed
	agreed   string         // the key of a segment that needs no further comparison
	// contradicted means that the last look has found another history in the store.
	contradicted bool
}

// findNeglect returns why the cluster needs a second recorder; "" if it does not, or if that is unknown.
func (o *overseer) findNeglect(ctx context.Context, m *member) string {
	o.noteRevision(m.rev)
	o.looked = cmp.Or(o.looked, time.Now())
	if !o.isOverdue() && !o.contradicted && time.Since(o.looked) < o.o.MarkEvery {
		return ""
	}
	o.looked = time.Now()
	before := o.stored
	suspected := o.contradicted
	o.contradicted = false
	ctx, cancel := context.WithTimeout(ctx, 2*askTimeout)
	defer cancel()
	err := o.readSegments(ctx)
	if err == nil && (suspected || o.isOverdue() || o.timeline.Cluster != m.cluster) {
		err = o.readMark(ctx, m.cluster)
	}
	if err != nil {
		return ""
	}
	why := o.findContradiction(ctx, m)
	o.contradicted = why != ""
	switch {
	case o.contradicted && suspected: // the holder has had a moment to notice it too
		return why
	case o.isOverdue() && o.stored == before:
		return fmt.Sprintf("revision %d is not stored after %s", o.unseen[0].revision,
			time.Since(o.unseen[0].at).Round(time.Second))
	}
	return ""
}

// noteRevision drops the sightings of a history that went further, and keeps their number small.
func (o *overseer) noteRevision(rev object.Revision) {
	o.unseen = slices.DeleteFunc(o.unseen, func(s sighting) bool { return s.revision > rev })
	isKnown := func(s sighting) bool { return s.revision == rev }
	if rev > o.stored && !slices.ContainsFunc(o.unseen, isKnown) && !o.isOverdue() {
		o.unseen = append(o.unseen, sighting{rev, time.Now()})
	}
}

func (o *overseer) isOverdue() bool {
	return len(o.unseen) > 0 && time.Since(o.unseen[0].at) >= o.o.Flush+lateAfter
}

func (o *overseer) noteStored(rev object.Revision) {
	o.stored = max(o.stored, rev)
	o.unseen = slices.DeleteFunc(o.unseen, func(s sighting) bool { return s.revision <= o.stored })
}

// readMark finds the cluster's newest timeline, and the revisions that need no segment.
func (o *overseer) readMark(ctx context.Context, id object.ClusterID) error {
	all, err := object.ListNamed(ctx, o.o.Repo.Documents(), coord.RecordedPrefix, coord.ParseRecordedKey)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(n object.Named[object.Timeline]) bool { return n.ID.Cluster != id })
	slices.SortFunc(all, func(a, b object.Named[object.Timeline]) int {
		return cmp.Compare(b.ID.Cut, a.ID.Cut)
	})
	var mark coord.Recorded
	for _, named := range all[:min(len(all), marksMax)] {
		mark, _, err = o.o.Repo.Marks().Recorded(ctx, named.ID)
		if err != nil {
			return err
		}
		if mark.Timeline.Cut > 0 { // else it does not count
			break
		}
	}
	if mark.Timeline != o.timeline {
		*o = overseer{openLog: o.openLog, unseen: o.unseen, looked: o.looked, timeline: mark.Timeline}
	}
	o.noteStored(max(mark.Through, mark.From))
	for _, g := range mark.Gaps {
		o.noteStored(g.To)
	}
	return o.readSegments(ctx)
}

func (o *overseer) readSegments(ctx context.Context) error {
	all, err := o.listRecent(ctx, o.timeline, cmp.Or(o.last.First, o.stored-straddle))
	for _, s := range all {
		if s.Last > o.last.Last {
			o.last = s
		}
	}
	o.noteStored(o.last.Last)
	return err
}

// listRecent returns the segments that count and begin at a revision or later. Older days are left out.
func (l *openLog) listRecent(ctx context.Context, t object.Timeline, from object.Revision,
) (all []object.Segment, _ error) {
	if t.Cut == 0 {
		return nil, nil
	}
	today := object.NewSnapshotID(l.o.now().Add(-object.SkewMax))
	after := object.SegmentKey(t, max(0, from), 0, today, false)
	listed := 0
	for info, err := range l.o.Repo.Store().List(ctx, path.Dir(path.Dir(after))+"/", after) {
		listed++
		if err != nil || listed > listedMax {
			return all, err
		}
		s, err := object.ParseSegmentKey(info.Key)
		s.Modified = info.Modified
		if err == nil && s.First >= from && l.o.Repo.Trust().Decides(l.o.Repo.JudgeSegment(s)) {
			all = append(all, s)
		}
	}
	return all, nil
}

// findContradiction compares the end of the stored log with a member, as far as that costs it next to
// nothing.
func (o *overseer) findContradiction(ctx context.Context, m *member) string {
	err := m.refresh(ctx) // after the listing, so that the member has all that is in it
	if err != nil {
		return ""
	}
	past := timeline.Past{Reach: o.stored, Facts: timeline.SegmentFacts(o.last)}
	now := timeline.Present{Revision: m.rev}
	end, ok := past.Newest(m.rev, timeline.FactRecord)
	if ok && m.rev-end.Revision <= fewRevisions && o.last.Key != o.agreed {
		now.Facts, _ = m.revisionFacts(ctx, end) // without an answer, nothing contradicts
	}
	why := timeline.Compare(past, now).Contradiction()
	if why == "" {
		o.agreed = o.last.Key
	}
	return why
}

// awaitHolder returns when a second recorder is no longer needed: the holder stores again, or has left.
func (r *Recorder) awaitHolder(ctx context.Context) {
	var before Status
	for range ticks(ctx, r.o.TurnTTL) {
		ask, cancel := context.WithTimeout(ctx, 2*askTimeout)
		turn, err := coord.PeekLease(ask, r.o.Repo.Store(), r.leaseKey())
		segments, _ := r.listRecent(ask, before.Timeline, before.Stored+1)
		cancel()
		isForeign := func(s object.Segment) bool { return !r.isOwn(s) }
		hasLeft := err == nil && time.Now().After(turn.Until)
		if hasLeft || before.Stored > 0 && slices.ContainsFunc(segments, isForeign) {
			return
		}
		before = r.Status()
	}
}

// noteOwn remembers a segment that this recorder is about to store.
func (p *reporter) noteOwn(s object.Segment) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.own = append(p.own, s.ID)[max(0, len(p.own)+1-ownMax):]
}

func (p *reporter) isOwn(s object.Segment) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Contains(p.own, s.ID)
}
