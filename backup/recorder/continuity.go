package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
)

// A fingerprint identifies the events of a revision by their hash, by the first of them, or by both.
type fingerprint struct {
	Revision object.Revision
	SHA256   object.SHA256
	first    timeline.Fact
}

func (f fingerprint) facts() (all []timeline.Fact) {
	if f.Revision != 0 && f.SHA256 != (object.SHA256{}) {
		all = append(all, timeline.EventsFact(f.Revision, f.SHA256))
	}
	if f.first.Revision != 0 {
		all = append(all, f.first)
	}
	return all
}

// learnEnd takes over what the names of segments say about the log's last revision.
func (l *openLog) learnEnd(segs []object.Segment) {
	for _, s := range segs {
		l.learnRecent(s)
		if s.Last == l.tail.have {
			l.known.recorded = true
			l.learnFacts(timeline.SegmentFacts(s))
		}
	}
}

// learnRecent keeps what a segment's name says about the log's latest revisions, and forgets older facts.
func (l *openLog) learnRecent(s object.Segment) {
	oldest := l.tail.have - timeline.SpanMax
	if s.Last > oldest {
		l.known.recent = slices.DeleteFunc(append(l.known.recent, timeline.SegmentFacts(s)...),
			func(f timeline.Fact) bool { return f.Revision <= oldest || f.Kind == timeline.FactKeys })
	}
}

// learnFacts takes over the facts about the log's last revision that are not known yet.
func (l *openLog) learnFacts(facts []timeline.Fact) {
	for _, f := range facts {
		switch {
		case f.Revision != l.tail.have:
		case f.Kind == timeline.FactKeys && l.tail.count == uncounted:
			l.tail.count = int64(f.Value)
		case f.Kind == timeline.FactRecord && l.known.check.Revision != f.Revision && !l.known.plain:
			l.known.check = fingerprint{Revision: f.Revision, first: f}
		}
	}
}

// checkContinuity compares the cluster with all that the next recorded revision would be joined to: the end
// of the log, and a snapshot at or beyond it. decided means that the session before has just done so.
func (f *follower) checkContinuity(ctx context.Context, decided bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.sealTail(); err != nil {
		return err
	}
	if !decided || f.history != nil {
		v, err := f.compareEnd(ctx)
		if err == nil {
			err = f.followVerdict(ctx, v)
		}
		if err != nil {
			return err
		}
	}
	f.known.decided = false
	if f.tail.count == uncounted && f.isCountable() {
		// Without a count, the next comparison has less evidence. That is no reason not to record.
		f.tail.count, _ = f.m.countKeys(ctx, f.tail.have)
	}
	return nil
}

// compareEnd answers Same also if the only open question is the log's last revision. The watch begins there,
// and compares it at no cost before it records anything.
func (f *follower) compareEnd(ctx context.Context) (timeline.Verdict, error) {
	k, have := &f.known, f.tail.have
	past, known, err := f.snapshotAtEnd(ctx)
	if err != nil {
		return timeline.Verdict{}, err
	}
	if past.Reach > f.m.rev { // it may have been taken since the member was asked
		if f.m.rev, f.m.term, err = f.m.newest(ctx); err != nil {
			return timeline.Verdict{}, err
		}
	}
	f.snapshot = past.Reach
	f.learnFacts(past.Facts)
	past.Term, past.Facts = 0, append(past.Facts, k.check.facts()...) // locate has compared the terms
	if f.tail.count != uncounted {
		past.Facts = append(past.Facts, timeline.FactKeys.Of(have, uint64(f.tail.count)))
	}
	// The notes can be those of a later snapshot, whose manifest is missing or was not listed yet. That one
	// was compared with this one when it was taken, so agreement with it counts as well.
	noted, _ := past.Newest(f.m.rev, timeline.FactRecord, timeline.FactEmpty)
	joined := []object.Revision{past.Reach}
	if k.recorded || !known {
		joined = append(joined, have)
	}
	var watched object.Revision
	if k.check.Revision == have {
		watched = have
	}
	now, err := f.m.observe(ctx, past, watched)
	if err == nil && (f.absent || f.history != nil) {
		past.Facts = append(past.Facts, k.recent...)
		now.Facts = append(now.Facts, f.m.recentFacts(ctx, k.recent)...)
	}
	if noted.Revision > joined[0] && noted.Revision > have && slices.Contains(now.Facts, noted) {
		joined[0] = noted.Revision
	}
	result := timeline.Verdict{Answer: timeline.Same}
	for _, past.Reach = range joined {
		v := timeline.Compare(past, now)
		if v.Answer == timeline.Different {
			return v, err
		}
		if v.Answer == timeline.CannotTell && past.Reach != watched {
			result = v
		}
	}
	if k.check.Revision != have {
		k.check = fingerprint{} // it has been compared
	}
	return result, err
}

// snapshotAtEnd returns what is known from a snapshot at or beyond the log's end; nothing if there is none.
// It returns false if the store does not say. After an error, the next session asks again: a note that could
// not be read is no reason to leave a gap.
func (f *follower) snapshotAtEnd(ctx context.Context) (_ timeline.Past, known bool, _ error) {
	if f.history == nil {
		// A recorder that has not lost touch with the cluster has seen all that a snapshot has.
		if f.known.check.Revision == f.tail.have && !f.absent || f.known.away {
			return timeline.Past{}, false, nil
		}
		ask, cancel := repo.WithListTimeout(ctx, askTimeout)
		defer cancel()
		h, err := f.readHistory(ask)
		if err != nil {
			return timeline.Past{}, false, nil
		}
		f.history = h
	}
	past, err := f.snapshotPast(ctx, f.known.timeline, f.tail.have)
	if err == nil {
		f.known.unread = 0
		return past, true, nil
	}
	f.known.unread++
	if f.known.unread < faultsMax {
		return past, false, fmt.Errorf("read the notes of the snapshot of revision %d: %w", past.Reach, err)
	}
	return past, false, nil
}

// snapshotPast returns what is known from a timeline's newest snapshot, unless that lies before a revision.
func (f *follower) snapshotPast(ctx context.Context, t object.Timeline, from object.Revision,
) (timeline.Past, error) {
	m := f.history.LastSnapshot(t)
	if m == nil || m.Database.Revision < from || !f.history.IsEvidence(m.Signed) {
		return timeline.Past{}, nil
	}
	return f.history.SnapshotPast(ctx, m)
}

func (f *follower) followVerdict(ctx context.Context, v timeline.Verdict) error {
	f.tail.inDoubt = f.tail.inDoubt && v.Answer == timeline.Different
	switch v.Answer {
	case timeline.Different:
		return cmp.Or(f.contradicted(ctx, v.Why), errors.New(v.Why)) // locate again, on the next timeline
	case timeline.CannotTell:
		return f.doubt(ctx)
	case timeline.Same:
	}
	return nil
}

// doubt leaves a gap, because nothing shows that the cluster continues the log. The snapshot that it demands
// has more evidence, and is the base of what follows.
func (f *follower) doubt(ctx context.Context) error {
	have := f.tail.have
	end := max(have, f.snapshot)
	rev, _, err := f.m.newest(ctx)
	if err != nil {
		return err
	}
	why := fmt.Sprintf("nothing shows that the cluster still has the history up to revision %d", end)
	if rev <= end { // there is no revision to leave out yet
		f.demandSnapshot(SignalUnproven, 0, "%s", why)
		f.expectVerdict()
		if rev > have {
			err = f.gap(rev, GapUnproven, why, false)
		}
		k := &f.known
		k.check, k.plain, k.faults, k.decided, f.tail.inDoubt = fingerprint{}, true, 0, true, true
		return err
	}
	held, err := f.m.holds(ctx, have+1)
	switch {
	case err != nil:
		return err
	case !held:
		return f.gap(rev, GapCompacted, "history was compacted before they were recorded", true)
	}
	f.demandSnapshot(SignalUnproven, rev, "%s", why)
	return f.gap(rev, GapUnproven, why, true)
}

// isCountable reports whether the cluster has few enough keys to count them.
func (f *follower) isCountable() bool {
	const keyMin = 256 // bytes that a key takes in all but the most unusual databases
	return f.m.DBInUse <= countMax*keyMin || f.basedKeys > 0 && f.basedKeys <= countMax
}

// expectVerdict prepares for a snapshot that may end the timeline.
func (l *openLog) expectVerdict() {
	l.gapAt.Store(time.Now().Unix())
	l.followed = time.Time{}
}
