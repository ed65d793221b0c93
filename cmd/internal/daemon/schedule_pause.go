package daemon

import (
	"context"
	"sync"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
)

var mPausedUntil = metric("paused_until_timestamp_seconds",
	"When the pause of scheduled jobs ends; 0 without a pause.")

const (
	pausePoll  = 10 * time.Second // at which a postponed job checks for an early end
	pauseLimit = 2 * time.Second  // to read the pause; a slow store must not delay a job
	// firstPauseLimit applies at the start, when there is no earlier answer to act on.
	firstPauseLimit = 10 * time.Second
)

// pauseState is the newest pause that this daemon has read.
type pauseState struct {
	mu      sync.Mutex
	newest  coord.Pause
	learned time.Time // when newest was first read
}

// update reports whether p is news. An older document that was put back is not, and a missing or invalid one
// ends the pause.
func (s *pauseState) update(p coord.Pause, asked, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	held := s.newest.Holds(now)
	switch {
	case p.At.IsZero() && asked.Before(s.learned): // a faster reader has overtaken this one
	case p.At.IsZero():
		s.newest.Until = s.newest.At
	case p.At.After(s.newest.At) && !p.At.After(now.Add(maxSkew)):
		s.newest, s.learned = p, now
		return held || p.Holds(now)
	}
	return held != s.newest.Holds(now)
}

// current returns the pause that is in force; the zero Pause if there is none.
func (s *pauseState) current(now time.Time) coord.Pause {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.newest.Holds(now) {
		return coord.Pause{}
	}
	return s.newest
}

func (s *pauseState) collect(to sink) {
	gauge(to, mPausedUntil, max(0, s.current(time.Now()).Until.Unix()))
}

// readPause reports whether scheduled jobs are paused. If the store does not answer, the last answer applies.
func (c *cluster) readPause(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return c.readPauseIn(ctx, c.repo.Repo, time.Now())
}

// readPauseIn reads the pause from a repository that shows the store as it was at asked, or later.
func (c *cluster) readPauseIn(ctx context.Context, in *repo.Repo, asked time.Time) bool {
	switch p, err := in.Marks().Pause(ctx); {
	case err != nil:
		c.log.Debug("pause not readable", "error", err)
	case !c.state.pause.update(p, asked, time.Now()):
	case p.Holds(time.Now()):
		c.log.Info("scheduled jobs paused", "until", p.Until, "by", p.Host, "reason", p.Reason)
	default:
		c.log.Info("pause ended early")
	}
	return c.state.pause.current(time.Now()).Holds(time.Now())
}

// isPaused reports whether a tick has to wait. A snapshot that the change log needs never does.
func (r *runner) isPaused(ctx context.Context) bool {
	return r.paused != nil && !r.job.demands.pending() && r.paused(ctx, pauseLimit)
}
