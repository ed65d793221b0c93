package recorder

import (
	"context"
	"errors"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
)

// etcd does not say when a revision was written, and a watch can deliver it late: after an outage, from a
// member that is cut off, or to a recorder that is too slow. So the recorder samples the newest revision
// through a quorum, and writes a time mark only where a sample vouches for it.

const (
	// sampleEvery leaves the other half of changelog.TimePrecision for the answer.
	sampleEvery = changelog.TimePrecision / 2
	// samplesMax is an hour of samples that wait for a watch which is behind.
	samplesMax = 7200
	// markEvery is the least time between two time marks while events come.
	markEvery = 100 * time.Millisecond
)

// dates is what the tail knows of the time of its last whole revision.
type dates struct {
	// came and until are the first and the last time at which that revision is known to have been the newest.
	// They are zero without evidence.
	came, until time.Time
	// sampled is a time at which no later revision existed.
	sampled time.Time
	ahead   []moment // samples of later revisions

	mark      changelog.TimeMark // the last in buf, or before it
	hasMarked bool               // buf has a mark
}

// sampleRevisions asks the member for its newest revision until ctx ends. checkProgress deals with failures.
func (s *session) sampleRevisions(ctx context.Context) {
	s.sampleRevision(ctx)
	for range ticks(ctx, sampleEvery) {
		s.sampleRevision(ctx)
	}
	if _, isTrouble := errors.AsType[*troubleError](context.Cause(ctx)); isTrouble {
		return // the samples may be of another history
	}
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	if t := &s.r.tail; !t.until.IsZero() { // the next recorder marks the idle time up to here
		s.r.queue.noteMoment(t.have, t.until)
	}
}

func (s *session) sampleRevision(ctx context.Context) {
	r := s.r
	r.mu.Lock()
	known := max(r.tail.have, r.known.highest)
	r.mu.Unlock()
	asked := r.o.now()
	rev, _, err := s.m.newest(ctx)
	if at, ok := seenAt(rev, known, asked, r.o.now()); ok && err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.tail.addSample(moment{rev, at})
	}
}

// seenAt returns when a reported revision was the newest. Unless it was known before, it may have been
// written while the answer was waited for, and others since: after a slow answer, nothing can be said.
func seenAt(rev, known object.Revision, asked, answered time.Time) (at time.Time, ok bool) {
	if rev <= known {
		return asked, true
	}
	return answered, answered.Sub(asked) <= changelog.TimePrecision
}

// addSample notes that a revision was the cluster's newest at a time.
func (t *tail) addSample(m moment) {
	if m.rev > t.have {
		if len(t.ahead) < samplesMax {
			t.ahead = append(t.ahead, m)
		}
		return
	}
	if t.sampled = m.at; m.rev == t.have {
		t.wasNewest(m.at)
	}
}

func (d *dates) wasNewest(at time.Time) {
	if d.came.IsZero() {
		d.came = at
	}
	if at.After(d.until) {
		d.until = at
	}
}

// dateBySamples dates a revision that has just become the last whole one, if it was sampled.
func (t *tail) dateBySamples() {
	t.came, t.until = time.Time{}, time.Time{}
	for ; len(t.ahead) > 0 && t.ahead[0].rev <= t.have; t.ahead = t.ahead[1:] {
		t.addSample(t.ahead[0])
	}
}

// dateByArrival dates the last revision of a message, unless the watch may be late. It goes by the wall
// clock, since the monotonic one stands still in a machine that is suspended.
func (t *tail) dateByArrival(now time.Time) {
	if len(t.ahead) == 0 && now.Round(0).Sub(t.sampled).Abs() <= changelog.TimePrecision {
		t.wasNewest(now)
	}
}

// markBeforeNext marks the last whole revision, unless it is one of many that come within markEvery.
func (t *tail) markBeforeNext(now time.Time) error {
	if t.came.Sub(t.mark.Time) < markEvery && now.Sub(t.came) < markEvery {
		return nil
	}
	return t.markLast()
}

// markLast marks when the last whole revision came, and for how long it has stayed the newest. A clock that
// was set back marks nothing until it has caught up.
func (t *tail) markLast() error {
	if t.came.IsZero() || t.until.Before(t.mark.Time) {
		return nil
	}
	if t.mark.Revision != t.have && !t.came.Before(t.mark.Time) {
		if err := t.putMark(t.came); err != nil {
			return err
		}
	}
	if t.until.Sub(t.mark.Time) < markEvery {
		return nil
	}
	return t.putMark(t.until)
}

// putMark writes a segment's first mark twice, which says that its marks are changelog.MarkConfirmed.
func (t *tail) putMark(at time.Time) error {
	t.mark = changelog.TimeMark{Revision: t.have, Time: at}
	mark := changelog.Record{Kind: changelog.KindTime, Time: t.mark}
	record := mark.Append(nil)
	if !t.hasMarked {
		record = mark.Append(record)
	}
	if _, err := t.buf.Write(record); err != nil {
		return err
	}
	t.length, t.hasMarked = t.buf.Len(), true
	return nil
}
