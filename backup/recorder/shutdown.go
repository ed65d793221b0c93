package recorder

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/connectivity"

	"etcd-steward/internal/wait"
)

// An etcd that shuts down refuses new requests (GOAWAY in HTTP/2), and then waits seven seconds for open
// streams. Until they close, it still votes and sends events. The recorder reads what the member has, and
// keeps it only until another member is watched: if all stop in turn, the last write is still recorded.

const (
	// settleTime lets the writes finish that the member had accepted.
	settleTime = 50 * time.Millisecond
	// drainLimit bounds the wait for its last events, and handoverLimit that for another member.
	drainLimit    = 500 * time.Millisecond
	handoverLimit = time.Second
)

var errShuttingDown = errors.New("the member is shutting down")

// awaitShutdown ends the session once a member that shuts down has sent its events.
func (s *session) awaitShutdown(ctx context.Context) {
	conn := s.m.cli.ActiveConnection()
	if conn.GetState() != connectivity.Ready { // then no watch can be opened on it either
		return
	}
	// This stream has no watch. It outlasts the session, and ends with the connection. If it cannot be
	// opened, the member only leaves earlier.
	_, _ = newWatchStream(context.WithoutCancel(ctx), conn, WatchOptions{From: 1})
	if !conn.WaitForStateChange(ctx, connectivity.Ready) || wait.Sleep(ctx, settleTime) != nil {
		return
	}
	asked := s.answers.Load()
	// A watch that is behind ignores the request.
	_, _ = wait.Until(ctx, settleTime/5, drainLimit, func() (bool, error) {
		w := s.live.Load()
		return w == nil || s.answers.Load() > asked || w.RequestProgress() != nil, nil
	})
	s.cancel(errShuttingDown)
}

// leave closes the connection of a session that has ended for a reason, or has letGo close it.
func (r *Recorder) leave(m *member, why error) {
	if !errors.Is(why, errShuttingDown) {
		m.close()
		return
	}
	r.letGo()
	end := sync.OnceFunc(m.close)
	limit := time.AfterFunc(handoverLimit, end)
	r.leaving = func() {
		limit.Stop()
		end()
	}
}

// letGo lets the member of the previous session finish its shutdown.
func (r *Recorder) letGo() {
	if r.leaving != nil {
		r.leaving()
	}
}
