package record

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"etcd-steward/backup/changes/watch"
	"etcd-steward/backup/repo/object"
)

// session is one watch on one member, and the questions that are asked beside it.
type session struct {
	r      *Recorder
	m      *member
	stream *watch.Stream
	from   object.Revision
	stall  time.Duration
	cancel context.CancelCauseFunc
	heard  atomic.Int64 // Unix nanoseconds of the last message
	// prompt means that the member answers progress requests. It does not while the watch begins after its
	// newest revision.
	prompt atomic.Bool
	leased chan struct{} // an event came with a lease
}

// recordFrom records from a member until something ends the session, and returns that.
func (r *Recorder) recordFrom(ctx context.Context, m *member) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.mu.Lock()
	from, check := r.watchFrom()
	r.tail.resume(from, check)
	r.late = false
	r.wakeFlush()
	o := watch.Options{From: from, Whole: r.whole, Fragment: r.piece}
	if r.known.large {
		o.Whole = 0
	}
	stall := r.o.Stall << min(r.known.stalls, stallDoublings)
	r.mu.Unlock()
	stream, err := watch.Open(ctx, m.cli.ActiveConnection(), o)
	if err != nil {
		return err
	}
	s := &session{
		r: r, m: m, stream: stream, from: from, stall: stall, cancel: cancel,
		leased: make(chan struct{}, 1),
	}
	s.heard.Store(time.Now().UnixNano())
	r.update(func(st *Status) { st.State, st.Problem = Recording, "" })
	level := slog.LevelInfo
	if r.interrupted.Load() {
		level = slog.LevelDebug // it is news when something comes
	}
	r.o.Log.Log(ctx, level, "recording", "endpoint", m.Endpoint, "version", m.Version, "from", int64(from))
	var wg sync.WaitGroup
	for _, ask := range []func(context.Context){
		s.checkProgress, s.awaitStore, s.recordLeases, s.recordAuth, s.recordProofs,
	} {
		wg.Go(func() { ask(ctx) })
	}
	err = s.receive()
	cancel(err)
	stream.Close()
	wg.Wait()
	return context.Cause(ctx) // what ended the session may have been one of the others
}

func (s *session) receive() error {
	for {
		resp, err := s.stream.Next()
		if err != nil {
			return err
		}
		s.heard.Store(time.Now().UnixNano())
		if resp.Created {
			s.prompt.Store(s.from <= resp.Revision)
		}
		leased, err := s.r.add(resp, s.r.o.now())
		if err != nil {
			return err
		}
		if !resp.Created && s.r.interrupted.CompareAndSwap(true, false) {
			s.r.o.Log.Info("recording resumed", "endpoint", s.m.Endpoint, "version", s.m.Version, "from",
				int64(s.from))
		}
		if leased {
			select {
			case s.leased <- struct{}{}:
			default:
			}
		}
	}
}

// checkProgress asks the member, through a quorum, for the newest revision, and the watch for its progress.
// This distinguishes an idle cluster from a dead watch, an isolated member from one without news, and a
// history that went backwards from one that continues.
func (s *session) checkProgress(ctx context.Context) {
	answered := time.Now()
	for range ticks(ctx, s.r.o.Progress) {
		if why := watchBugsOf(s.m.Version); why != "" {
			s.r.suspectVersion(why)
		}
		behind, final, err := s.compareRevision(ctx)
		if err == nil {
			answered = time.Now()
			err = s.stream.RequestProgress()
		}
		silent := time.Since(time.Unix(0, s.heard.Load()))
		switch {
		case err == nil && (silent < s.stall || !behind && !s.prompt.Load()):
		case err == nil:
			s.cancel(newTrouble(watchSilent, 0, "the watch on %s has been silent for %s", s.m.Endpoint,
				silent.Round(time.Second)))
		case final || time.Since(answered) > s.stall:
			s.cancel(err)
		}
	}
}

// stallDoublings is how often the patience with a silent member is doubled. A member may need long for the
// first message of a watch that is behind, and starts over with each new watch.
const stallDoublings = 4

// dateMax is how much a revision's time may be wrong.
const dateMax = time.Second

// seenAt returns when a reported revision was the newest. Unless it was known before, it may have been
// written while the answer was waited for, and others since: after a slow answer, nothing can be said.
func seenAt(rev, known object.Revision, asked, answered time.Time) (at time.Time, ok bool) {
	if rev <= known {
		return asked, true
	}
	return answered, answered.Sub(asked) <= dateMax
}

// compareRevision compares the cluster's newest revision with the recorded one. behind means that the watch
// has something to send, final that err ends the session; otherwise the member is asked again.
func (s *session) compareRevision(ctx context.Context) (behind, final bool, err error) {
	r := s.r
	r.mu.Lock()
	have, known, ended := r.tail.have, r.known, r.endedElsewhere()
	r.mu.Unlock()
	if ended != "" { // the next full snapshots are of another timeline, and so must the log be
		return false, true, newTrouble(timelineEnded, 0, "%s", ended)
	}
	asked := r.o.now()
	now := *s.m
	if now.rev, now.term, err = s.m.newest(ctx); err != nil {
		return false, false, err
	}
	if why := now.wentBack(have, known.term); why != "" {
		return false, true, newTrouble(timelineEnded, 0, "%s", why)
	}
	if now.rev-have > r.o.CatchUpMax {
		return true, true, tooFarBehind(have, now.rev)
	}
	if at, ok := seenAt(now.rev, max(have, known.highest), asked, r.o.now()); ok {
		r.queue.noteMoment(now.rev, at)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.known.highest, r.known.term = max(r.known.highest, now.rev), max(r.known.term, now.term)
	return now.rev > r.tail.have, false, nil
}
