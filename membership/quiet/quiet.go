// Package quiet moves the leadership and restarts members while clients write.
package quiet

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/probe"
)

// Options describe the member of this machine.
type Options struct {
	Plan   string // the same for all sessions that work together
	Member uint64
	Ports  []int // the member's client ports
	// Access is called for each connection, also concurrently.
	Access func() (probe.Access, error)
	Say    func(format string, a ...any)
	Off    bool // leave the clients' traffic alone
}

// A Session acts for one member, on its machine.
type Session struct{ o Options }

// Start returns a session, which the caller closes.
func Start(o Options) *Session { return &Session{o} }

// Close ends the session.
func (s *Session) Close() {}

// MoveLeader moves the leadership from this member to another.
func (s *Session) MoveLeader(ctx context.Context, to uint64) error {
	a, err := s.o.Access()
	if err != nil {
		return err
	}
	v, err := probe.Look(ctx, a, probe.Options{})
	if err != nil {
		return err
	}
	c, err := probe.Dial(ctx, a, v, s.o.Member)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	_, err = pb.NewMaintenanceClient(c).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: to})
	return err
}

// Restart calls restart, which restarts this member.
func (s *Session) Restart(_ context.Context, restart func() error) error { return restart() }
