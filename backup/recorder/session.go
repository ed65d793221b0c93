package recorder

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"etcd-steward/backup/repo/object"
)

// session is the recording from one member, and the questions that are asked beside it.
type session struct {
	r      *Recorder
	m      *member
	live   atomic.Pointer[liveWatch] // nil during a catch-up
	stall  time.Duration
	cancel context.CancelCauseFunc
	heard  atomic.Int64 // Unix nanoseconds of the last message
	// answers counts the progress notifications.
	answers atomic.Int64
	// offline means that no watch is open, so that silence says nothing about the member.
	offline atomic.Bool
	// compared means that a catch-up has passed the revision that shows whether the history is the same.
	compared bool
	leased   chan struct{} // an event came with a lease
}

// liveWatch is the single watch that follows the cluster.
type liveWatch struct {
	*WatchStream
	// prompt means that the member answers progress requests. It does not while the watch begins after its
	// newest revision.
	prompt atomic.Bool
	near   atomic.Bool // it has been at most liveMax revisions behind
	// overtaken means that it was closed because it is too far behind.
	overtaken atomic.Bool
}

// recordFrom records from a member until something ends the session, and returns that.
func (r *Recorder) recordFrom(ctx context.Context, m *member) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.mu.Lock()
	from, _ := r.watchFrom()
	stall := r.o.Stall << min(r.known.stalls, stallDoublings)
	r.mu.Unlock()
	s := &session{r: r, m: m, stall: stall, cancel: cancel, leased: make(chan struct{}, 1)}
	s.offline.Store(true)
	r.update(func(st *Status) { st.State, st.Problem = Recording, "" })
	level := slog.LevelInfo
	if r.interrupted.Load() {
		level = slog.LevelDebug // it is news when something comes
	}
	r.o.Log.Log(ctx, level, "recording", "endpoint", m.Endpoint, "version", m.Version, "from", int64(from))
	var wg sync.WaitGroup
	for _, ask := range []func(context.Context){
		s.checkProgress, s.sampleRevisions, s.awaitStore, s.recordLeases, s.recordUsers, s.recordProofs,
		s.recordMembers, s.awaitShutdown,
	} {
		wg.Go(func() { ask(ctx) })
	}
	cancel(s.followCluster(ctx))
	wg.Wait()
	return context.Cause(ctx) // what ended the session may have been one of the others
}

// followCluster catches up and then watches, again whenever the watch falls far behind.
func (s *session) followCluster(ctx context.Context) error {
	c := &catchUp{session: s, newest: s.m.rev}
	for {
		if err := c.run(ctx); err != nil {
			return err
		}
		o := s.resumeTail()
		stream, err := OpenWatch(ctx, s.m.cli.ActiveConnection(), o)
		if err != nil {
			return err
		}
		w := &liveWatch{WatchStream: stream}
		w.near.Store(c.newest-o.From <= liveMax)
		s.expectMessages()
		s.live.Store(w)
		err = s.receive(w, o.From)
		s.offline.Store(true)
		s.live.Store(nil)
		w.Close()
		if !w.overtaken.Load() || grpcstatus.Code(err) != codes.Canceled {
			return err
		}
		if w.near.Load() {
			c = &catchUp{session: s}
		}
		if c.newest, _, err = s.m.newest(ctx); err != nil {
			return err
		}
	}
}

// resumeTail prepares the tail for another source of events, and returns how to ask for them.
func (s *session) resumeTail() WatchOptions {
	r := s.r
	r.mu.Lock()
	defer r.mu.Unlock()
	from, check := s.resumePoint()
	r.tail.resume(from, check)
	r.late = false
	r.wakeFlush()
	o := WatchOptions{From: from, Whole: r.whole, Fragment: r.piece}
	if r.known.large {
		o.Whole = 0
	}
	return o
}

// resumePoint is watchFrom, but does not go back to a revision that this session has compared. The caller
// holds mu.
func (s *session) resumePoint() (object.Revision, fingerprint) {
	from, check := s.r.watchFrom()
	if have := s.r.tail.have; s.compared && from < have {
		return have, fingerprint{}
	}
	return from, check
}

// expectMessages restarts the time after which a silent member ends the session.
func (s *session) expectMessages() {
	s.heard.Store(time.Now().UnixNano())
	s.offline.Store(false)
}

func (s *session) receive(w *liveWatch, from object.Revision) error {
	for {
		resp, err := w.Next()
		if err != nil {
			return err
		}
		s.heard.Store(time.Now().UnixNano())
		if resp.Created {
			w.prompt.Store(from <= resp.Revision)
			s.r.letGo()
		}
		leased, err := s.r.add(resp, s.r.o.now())
		if err != nil {
			return err
		}
		if resp.Progress() {
			s.answers.Add(1)
		}
		if !resp.Created {
			s.noteReceived(from, leased)
		}
	}
}

// noteReceived logs the end of an interruption, and has new leases recorded.
func (s *session) noteReceived(from object.Revision, leased bool) {
	if s.r.interrupted.CompareAndSwap(true, false) {
		s.r.o.Log.Info("recording resumed", "endpoint", s.m.Endpoint, "version", s.m.Version, "from",
			int64(from))
	}
	if leased {
		select {
		case s.leased <- struct{}{}:
		default:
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
		w := s.live.Load()
		if err == nil {
			answered = time.Now()
			if w != nil && !w.overtaken.Load() {
				err = w.RequestProgress()
			}
		}
		excused := s.offline.Load() || w != nil && !behind && !w.prompt.Load()
		silent := time.Since(time.Unix(0, s.heard.Load()))
		switch {
		case err == nil && (silent < s.stall || excused):
		case err == nil:
			s.cancel(newTrouble(watchSilent, 0, "the watch on %s has been silent for %s", s.m.Endpoint,
				silent.Round(time.Second)))
		case final || time.Since(answered) > s.stall/2: // a read needs less patience than a watch
			s.cancel(err)
		}
	}
}

// stallDoublings is how often the patience with a silent member is doubled. A member may need long for the
// first message of a watch that is behind, and starts over with each new watch.
const stallDoublings = 4

// compareRevision compares the cluster's newest revision with the recorded one. behind means that the watch
// has something to send, final that err ends the session; otherwise the member is asked again.
func (s *session) compareRevision(ctx context.Context) (behind, final bool, err error) {
	r, w := s.r, s.live.Load()
	r.mu.Lock()
	have, known, ended := r.tail.have, r.known, r.endedElsewhere()
	r.mu.Unlock()
	if known.forked {
		return false, true, errAgain
	}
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
	if at, ok := seenAt(now.rev, max(have, known.highest), asked, r.o.now()); ok {
		r.queue.noteMoment(now.rev, at)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.known.highest, r.known.term = max(r.known.highest, now.rev), max(r.known.term, now.term)
	if w != nil {
		w.closeIfOvertaken(now.rev-r.tail.have, r.o.CatchUpMax)
	}
	return now.rev > r.tail.have, false, nil
}

// liveMax is how many revisions a live watch may fall behind before a catch-up replaces it. The buffers
// between etcd and the recorder hold fewer.
const liveMax = 10000

// closeIfOvertaken closes a watch that has fallen far behind. One that began far behind, because no other
// method was left, continues up to the limit.
func (w *liveWatch) closeIfOvertaken(behind, limit object.Revision) {
	switch {
	case behind > limit, behind > liveMax && w.near.Load():
		w.overtaken.Store(true)
		w.Close()
	case behind <= liveMax:
		w.near.Store(true)
	}
}
