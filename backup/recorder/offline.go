package recorder

import (
	"context"
	"fmt"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
)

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
