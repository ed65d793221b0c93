package record

import (
	"context"
	"fmt"

	"etcd-steward/backup/repo/marks"
	"etcd-steward/backup/repo/object"
)

// resumeSpool continues without the store if the spool says where. New segments are held back until the store
// says that they belong there. err is the store's.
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
	f.queue.hold()
	if why := f.contradiction(f.m); why != "" {
		f.endTimeline(ctx, why)
		return fmt.Errorf("%s, and the store does not answer: %w", why, err)
	}
	return nil
}

// withSpoolEnd adds to a mark what the spool's end knows better. Whatever the store knows of a later revision
// was recorded by another daemon.
func (f *follower) withSpoolEnd(rec marks.Recorded, t object.Timeline) marks.Recorded {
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

// decideHeld stores or discards the segments that were recorded without the store, now that it answers. They
// are stored unless something shows that the cluster's history is not that of the timeline.
func (f *follower) decideHeld(ctx context.Context, newest object.Timeline, rec marks.Recorded) error {
	t, first, last := f.queue.held()
	if first == 0 {
		f.queue.release()
		return nil
	}
	ended := f.ended != nil && f.ended.Timeline == t
	why := ""
	switch {
	case newest != t:
		why = "the store holds a newer timeline, " + newest.String()
	case rec.Ended != "" && !ended:
		why = "the store says that the timeline has ended: " + rec.Ended
	case ended: // they came before
	default:
		var err error
		if why, err = f.contradictsStore(ctx, t, rec); err != nil {
			return err
		}
		if why != "" {
			f.endTimeline(ctx, why)
		}
	}
	if why == "" {
		f.o.Log.Info("store reachable again, releasing spooled segments", "timeline", t.String(), "from",
			int64(first), "to", int64(last))
		f.queue.release()
		return nil
	}
	if err := f.queue.discard(); err != nil {
		return err
	}
	f.signal(Signal{
		Kind: SignalUnproven, NeedFull: true, Timeline: t,
		Text: fmt.Sprintf(
			"revisions %d to %d, recorded while the store was unreachable, are not stored: %s; "+
				"their files stay in the spool directory", first, last, why),
	})
	return nil
}

// awaitStore ends the session when the store answers again, so that the held segments are decided about.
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
