package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/wait"
)

// uploadMin and uploadRate bound one attempt at storing a segment: 30 s, and the time for 256 KiB a second.
const (
	uploadMin  = 30 * time.Second
	uploadRate = 256 << 10
)

// uploader stores the log's segments and its mark.
type uploader struct {
	*openLog
	unread int // how often in a row the oldest segment could not be read
	// lock is the lease under which the segments up to admitted are stored; nil while there is none.
	lock     *coord.Lease
	admitted object.Segment
	asked    time.Time // when the store first answered about segments that still wait for a decision
}

// run stores segments, oldest first, until ctx ends.
func (u *uploader) run(ctx context.Context) {
	var failures int
	began := time.Now()
	marked, isConfirmed := began, false
	for ctx.Err() == nil {
		changed := u.queue.change()
		if s := u.queue.oldest(); s != nil {
			err := u.store(ctx, s)
			if err != nil || s.seg.Key == u.admitted.Key {
				u.unlock(ctx)
			}
			if errors.Is(err, errAgain) {
				continue
			}
			if err != nil {
				u.sole.Store(nil) // another daemon may record beside this one meanwhile
				failures++
				u.update(func(st *Status) { st.UploadFailures++; st.UploadProblem = err.Error() })
				u.o.Log.Warn("segment not stored", "segment", s.seg.Key, "error", err)
				u.queue.noteFailure()
				u.reportFull(u.queue)
				_ = wait.Sleep(ctx, backoff(cmp.Or(u.unread, failures)))
				continue
			}
			failures = 0
			u.update(func(st *Status) { st.UploadProblem = "" })
		}
		// The stored mark can be days old, so the first proof of the cluster's state is stored at once.
		_, covered := u.queue.stored()
		if !isConfirmed && covered.at.After(began) {
			isConfirmed = true
			marked = time.Now()
			u.mergeMark(ctx)
		}
		u.updateStored()
		if time.Since(marked) >= u.markInterval() {
			marked = time.Now()
			u.mergeMark(ctx)
		}
		if u.queue.oldest() == nil {
			_ = wait.SleepOrWake(ctx, min(u.o.MarkEvery, time.Second), changed)
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), askTimeout)
	defer cancel()
	u.unlock(last)
	u.updateStored()
	u.mergeMark(last)
}

// store stores one segment.
func (u *uploader) store(ctx context.Context, s *pending) error {
	switch intact, err := s.intact(); {
	case err != nil:
		return u.giveUpUnreadable(ctx, s, err)
	case !intact:
		return u.giveUp(ctx, s, errors.New("its bytes are not those that were written"))
	}
	u.unread = 0
	if err := u.admit(ctx, s.seg); err != nil {
		return err
	}
	if err := u.markGaps(ctx, s); err != nil {
		return err
	}
	r, err := s.open()
	if err != nil {
		return err
	}
	put, cancel := context.WithTimeout(ctx, uploadMin+time.Duration(s.seg.Size/uploadRate)*time.Second)
	defer cancel()
	u.noteOwn(s.seg)
	err = errors.Join(u.o.Repo.PutSegment(put, s.seg, s.source(r)), r.Close())
	// If it exists, an earlier process stored it and ended before it could remove the file. A name has
	// checksums, so it has no other changes.
	if err != nil && !errors.Is(err, store.Exists) {
		return err
	}
	if err := u.completeFork(ctx, s.seg.Timeline); err != nil {
		return err
	}
	if path := u.queue.removeOldest(); path != "" {
		if err := os.Remove(path); err != nil {
			u.o.Log.Warn("stored segment not removed from the spool", "error", err)
		}
	}
	u.update(func(st *Status) {
		st.Segments++
		st.Bytes += s.seg.Size
	})
	if !s.since.IsZero() {
		u.o.Stored(s.seg, u.o.now().Sub(s.since))
	}
	return nil
}

// markGaps adds the gaps to the store's mark if one of them ends right before a segment. Once that is stored,
// no later recorder finds the gap again. A mark that cannot be written at all does not hold the segment back.
func (u *uploader) markGaps(ctx context.Context, s *pending) error {
	gaps := s.end.Gaps
	if s.since.IsZero() { // an earlier process recorded it
		gaps = u.spooledGaps(s.seg.Timeline)
	}
	if !slices.ContainsFunc(gaps, func(g coord.RecordedGap) bool { return g.To+1 == s.seg.First }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, uploadMin)
	defer cancel()
	err := u.o.Repo.Marks().PutRecorded(ctx, coord.Recorded{
		Timeline: s.seg.Timeline, Highest: s.seg.Last, Gaps: gaps, Host: u.o.Host, Steward: steward(),
	})
	if object.Unusable(err) {
		u.o.Log.Warn("recorder mark not written", "error", err)
		return nil
	}
	return err
}

// unreadMax is how often a segment's file must be unreadable, within a quarter of a minute, before it is
// given up.
const unreadMax = 7

// giveUpUnreadable gives up a segment whose file is gone or has been unreadable for some time. Otherwise
// nothing after it would ever be stored.
func (u *uploader) giveUpUnreadable(ctx context.Context, s *pending, err error) error {
	if u.unread++; u.unread < unreadMax && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return u.giveUp(ctx, s, err)
}

// giveUp makes a damaged segment a gap. The mark says so before anything says that the log is stored beyond
// it.
func (u *uploader) giveUp(ctx context.Context, s *pending, why error) error {
	const reason = "their segment was damaged or lost in the spool directory"
	mark := coord.Recorded{
		Timeline: s.seg.Timeline, Highest: s.seg.Last, Host: u.o.Host, Steward: steward(),
		Gaps: []coord.RecordedGap{{
			From: s.seg.First, To: s.seg.Last, Reason: reason,
			Time: time.Now().UTC(),
		}},
	}
	if err := u.o.Repo.Marks().PutRecorded(ctx, mark); err != nil {
		return errors.Join(why, err)
	}
	if err := s.setAside(); err != nil {
		// The next process finds it again and reports the same gap.
		u.o.Log.Warn("damaged segment not set aside", "error", err)
	}
	u.unread = 0
	u.queue.removeOldest()
	u.signal(Signal{
		Kind: SignalDamaged, NeedFull: true, Timeline: s.seg.Timeline, From: s.seg.First, To: s.seg.Last,
		Reason: GapDamaged,
		Text:   fmt.Sprintf("revisions %d to %d are lost: %s (%v)", s.seg.First, s.seg.Last, reason, why),
	})
	return nil
}

// updateStored updates the status to what is stored.
func (u *uploader) updateStored() {
	through, covered := u.queue.stored()
	full := u.queue.full()
	u.update(func(s *Status) {
		s.Stored, s.Through, s.ThroughTime = through, covered.rev, covered.at
		s.fullReported = s.fullReported && full
	})
}

// mergeMark writes the log's mark (coord.Recorded), and notes whether another recorder has ended the
// timeline.
func (u *uploader) mergeMark(ctx context.Context) {
	u.mu.Lock()
	rec := u.currentMark()
	isOwn := u.continuesLog(rec)
	u.mu.Unlock()
	if !isOwn || !u.isSole(rec.Timeline) && len(u.queue.segmentsOf(rec.Timeline)) > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, uploadMin)
	defer cancel()
	stored, err := u.o.Repo.Marks().MergeRecorded(ctx, rec)
	if err != nil {
		if !errors.Is(ctx.Err(), context.Canceled) { // a recorder that stops writes its last mark itself
			u.o.Log.Warn("recorder mark not written", "error", err)
		}
		return
	}
	u.queue.noteMark(rec)
	unpinned := u.o.Repo.Trust().Decides(trust.Verdict{State: trust.Unsigned})
	if unpinned && stored.Ended != "" && !u.isSuperseded(ctx, rec.Timeline) {
		return // anyone could have ended the timeline
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.known.timeline == rec.Timeline {
		u.known.ended = stored.Ended
	}
}

// continuesLog reports whether the cluster has shown that the log is its own: by a change, a gap or a proof
// that it was idle. Until then it may be a stray etcd with the same ID, whose host and revision in the mark
// would let it pass for the real one. The caller holds mu.
func (l *openLog) continuesLog(mark coord.Recorded) bool {
	k := &l.known
	return k.located && !k.away && (l.tail.have != k.resumed || len(mark.Gaps) > 0 || !mark.Time.IsZero())
}

// isSuperseded reports whether the cluster's snapshots have moved on to the next timeline.
func (u *uploader) isSuperseded(ctx context.Context, t object.Timeline) bool {
	h, err := u.readHistory(ctx)
	if err != nil {
		return false
	}
	t.Cut++
	next := h.LastSnapshot(t)
	return next != nil && h.IsEvidence(next.Signed)
}

// markInterval is short after a gap. The snapshot that follows may find another history and end the timeline,
// which the recorder learns from the mark.
func (u *uploader) markInterval() time.Duration {
	const snapshotTime = 5 * time.Minute
	if time.Since(time.Unix(u.gapAt.Load(), 0)) < snapshotTime {
		return min(u.o.MarkEvery, u.o.Progress)
	}
	return u.o.MarkEvery
}
