package recorder

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/hint"
)

// A segment enters a timeline only if it continues what the timeline has by then. A recorder that has held
// the turn since its last upload knows that. Any other compares its waiting segments with the store, and
// uploads them under a lease, so that two recorders never both find the same end.

const uploadKey = "coordination/recorder-upload.lease.json"

// admit returns nil if the oldest segment may be stored, and errAgain if it has moved to a fork.
func (u *uploader) admit(ctx context.Context, s object.Segment) error {
	if object.IsFork(s.Timeline) || u.isSole(s.Timeline) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	if u.lock != nil && u.lock.Renew(ctx) == nil {
		return nil
	}
	// A lease that fails must not stop the change log. An outage of the store shows in the listing.
	lock, outcome, _ := u.claim(ctx, uploadKey, max(u.o.TurnTTL, time.Second))
	switch u.lock = nil; outcome { //nolint:exhaustive // it goes on without the lease
	case coord.LeaseMine:
		u.lock = lock
	case coord.LeaseHeld:
		return fmt.Errorf("%s uploads first", lock.Status().Holder)
	}
	c, err := repo.RecentCatalog(ctx, u.o.Repo, s.First)
	if err != nil {
		u.asked = time.Time{}
		return err
	}
	if u.asked.IsZero() {
		u.asked = time.Now()
	}
	stored := repo.WithoutForgedSegments(u.o.Repo, c).SegmentsOf(s.Timeline)
	backlog := u.queue.backlog(lastOf(stored))
	u.admitted = backlog[len(backlog)-1]
	v, err := u.compareBacklog(ctx, c, backlog, stored)
	if err == nil && v.Answer == timeline.Same && u.admitted.Last > lastOf(stored) {
		v, err = u.compareHolder(ctx, u.admitted)
	}
	if err != nil {
		return err
	}
	if u.asked = (time.Time{}); v.Answer != timeline.Same {
		return u.fork(s, lastOf(stored), v.Why)
	}
	if u.holdsTurn() && u.admitted.Last >= lastOf(stored) {
		u.sole.Store(&s.Timeline)
		u.unlock(ctx)
	}
	return nil
}

// listTimeout bounds one comparison with the store.
const listTimeout = 10 * time.Minute

func (u *uploader) unlock(ctx context.Context) {
	u.releaseLease(ctx, u.lock)
	u.lock = nil
}

// compareBacklog compares waiting segments with what others have stored from their first revision on.
func (u *uploader) compareBacklog(ctx context.Context, c *repo.Catalog, backlog, stored []object.Segment,
) (timeline.Verdict, error) {
	first, last := backlog[0], backlog[len(backlog)-1]
	same := timeline.Verdict{Answer: timeline.Same}
	var theirs timeline.Past
	var named timeline.Present // what the names of the backlog say
	for _, s := range backlog {
		named.Facts = append(named.Facts, timeline.SegmentFacts(s)...)
	}
	overlaps := false
	for _, s := range stored {
		// An earlier attempt can have stored the oldest segment.
		if s.Last >= first.First && s.ID != first.ID {
			overlaps = overlaps || s.First <= last.Last
			if s.Last > theirs.Reach {
				theirs = pastOf(s)
			}
		}
	}
	if !overlaps {
		if newestSnapshot(c, first.Timeline).Revision < first.First {
			return same, nil
		}
		h, err := timeline.ReadHistory(ctx, u.o.Repo, c)
		if err == nil {
			theirs, err = (&follower{history: h}).snapshotPast(ctx, first.Timeline, first.First)
		}
		if err != nil || theirs.Reach == 0 {
			return same, err
		}
	}
	if v := timeline.Compare(theirs, named); v.Answer != timeline.CannotTell {
		return v, nil
	}
	v, err := u.askMember(ctx, first.Timeline.Cluster, pastOf(last), theirs)
	switch {
	case !overlaps && v.Answer == timeline.CannotTell: // as for a snapshot that cannot be compared
		return same, nil
	case err != nil && time.Since(u.asked) < u.o.TurnTTL:
		return v, err
	}
	return v, nil
}

func pastOf(s object.Segment) timeline.Past {
	return timeline.Past{Reach: s.Last, Facts: timeline.SegmentFacts(s)}
}

// askMember compares two ends of a history. Their facts are seldom about one revision, and the recorder
// cannot read segments, so a member has to have at least one of the two.
func (u *uploader) askMember(ctx context.Context, id object.ClusterID, mine, theirs timeline.Past,
) (timeline.Verdict, error) {
	v := timeline.Verdict{Why: "no member can compare them with the stored changes"}
	m, err := u.reach(ctx)
	if err != nil {
		return v, err
	}
	defer m.close()
	var both []timeline.Verdict
	for _, past := range []timeline.Past{mine, theirs} {
		now, err := m.observe(ctx, past, 0)
		if err != nil || m.cluster != id {
			return v, err
		}
		now.Facts = append(now.Facts, m.recentFacts(ctx, past.Facts)...)
		both = append(both, timeline.Compare(past, now))
	}
	switch {
	case both[0].Answer == timeline.Same:
		return both[1], nil
	case both[1].Answer == timeline.Same:
		return both[0], nil
	}
	return v, nil
}

// compareHolder decides about a segment beyond the end of its timeline. Another daemon that has the turn
// would not notice the upload. So the segment waits until that daemon has stored or lacks its revisions.
func (u *uploader) compareHolder(ctx context.Context, s object.Segment) (timeline.Verdict, error) {
	same := timeline.Verdict{Answer: timeline.Same}
	if u.lock == nil || u.holdsTurn() || u.beside.Load() {
		return same, nil
	}
	turn, err := coord.PeekLease(ctx, u.o.Repo.Store(), u.leaseKey())
	if errors.Is(err, object.ErrNewerFormat) { // a lease must not stop the change log
		return same, nil
	}
	if err != nil || time.Now().After(turn.Until) {
		return same, err
	}
	mark, _, err := u.o.Repo.Marks().Recorded(ctx, s.Timeline)
	switch {
	case err != nil, mark.Ended != "", mark.Through >= s.Last:
		return same, err
	// The holder's clock may be ahead, so the holder also gets time by this daemon's clock.
	case min(mark.Time.Sub(s.Time()), time.Since(u.asked)) > u.o.TurnTTL:
		return timeline.Compare(pastOf(s), timeline.Present{Revision: mark.Through}), nil
	case time.Since(u.asked) > u.grace(): // it is stuck, or records another timeline
		return same, nil
	}
	return same, fmt.Errorf("%s has the turn, and has not stored revision %d yet", turn.Holder, s.Last)
}

// fork moves the backlog that begins with a segment to a timeline of its own. The next session compares the
// cluster with what the old timeline has instead, which ends at stored.
func (u *uploader) fork(first object.Segment, stored object.Revision, why string) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.known.timeline == first.Timeline {
		if err := u.sealTail(); err != nil {
			return err
		}
		u.known.located, u.known.forked = false, true
	}
	to, backlog := object.ForkTimeline(first), u.queue.backlog(stored)
	if err := u.queue.move(len(backlog), to); err != nil {
		return err
	}
	u.o.Log.Error("recorded changes kept as another history", "timeline", to.String(),
		"instead_of", first.Timeline.String(), "from", int64(first.First), "to", int64(lastOf(backlog)),
		"reason", why, "hint", hint.F("{steward backup list} shows both").String())
	return errAgain
}

// completeFork gives a fork its snapshot once its last segment is stored. Only an outage is an error: later
// changes must not wait for anything that a repetition does not mend.
func (u *uploader) completeFork(ctx context.Context, t object.Timeline) error {
	if !object.IsFork(t) || len(u.queue.segmentsOf(t)) > 1 {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	err := timeline.CompleteFork(limited, u.o.Repo, t, u.o.Host)
	if err == nil || ctx.Err() != nil ||
		slices.Contains([]store.Kind{store.Unreachable, store.Unavailable}, store.KindOf(err)) {
		return err
	}
	if errors.Is(err, timeline.ErrNoBase) {
		u.o.Log.Error("the other history cannot be restored", "timeline", t.String(), "error", err)
		return nil
	}
	u.o.Log.Error("the other history has no snapshot yet", "timeline", t.String(), "error", err, "hint",
		hint.F("with keys that can read and write backups: {steward backup compact --timeline %s}", t).String())
	return nil
}
