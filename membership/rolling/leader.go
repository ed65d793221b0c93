package rolling

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// MoveOptions describe the member of this machine.
type MoveOptions struct {
	Plan   string // the same for all sessions that work together
	Member uint64
	Ports  []int // the member's client ports
	// Access is called often, also concurrently. One of its endpoints must lead to the member.
	Access func() (probe.Access, error)
	// Say is called only by the goroutine that calls the session's methods.
	Say func(format string, a ...any)
	Off bool // leave the clients' traffic alone
}

// A MoveSession acts for one member, on its machine. It also assists when another session moves the leadership.
type MoveSession struct {
	o         MoveOptions
	cancel    context.CancelFunc
	assisting sync.WaitGroup
	endpoint  atomic.Int64                   // the index of the endpoint that last led to the member
	mover     atomic.Pointer[netip.AddrPort] // the source address of a running MoveLeader
}

// StartMoveSession returns a session, which the caller closes.
func StartMoveSession(o MoveOptions) *MoveSession {
	ctx, cancel := context.WithCancel(context.Background())
	s := &MoveSession{o: o, cancel: cancel}
	if !o.Off {
		s.assisting.Go(func() {
			s.assistMoves(ctx)
			removeLeftovers(o.Ports) // not earlier: a move may still rely on one
		})
	}
	return s
}

// Close ends the session.
func (s *MoveSession) Close() {
	s.cancel()
	s.assisting.Wait()
}

func (s *MoveSession) warnUnprotected(err error) {
	if s.o.Say != nil {
		s.o.Say("writes in flight may fail: %v", err)
	}
}

// A link is a connection to the session's member.
type link struct {
	*probe.Conn
	prefix    string   // of the plan's keys
	endpoints []string // of the access that it was made with
}

// dialMember connects to the session's member. It ignores the URLs that members advertise, which may still be
// plaintext.
func (s *MoveSession) dialMember(ctx context.Context) (*link, error) {
	a, err := s.o.Access()
	if err != nil {
		return nil, err
	}
	err = errors.New("no etcd endpoint given")
	first := int(s.endpoint.Load())
	for n := range a.Endpoints {
		i := (first + n) % len(a.Endpoints)
		var c *probe.Conn
		if c, err = probe.DialURL(ctx, a, a.Endpoints[i], s.o.Member); err != nil {
			continue
		}
		s.endpoint.Store(int64(i))
		c.Limit = max(c.Limit, delayExpiry)
		return &link{c, "/steward/quiet/" + s.o.Plan + "/", a.Endpoints}, nil
	}
	return nil, err
}

// sourceAddress returns the address by which a delay exempts the link. It changes whenever gRPC reconnects.
func (c *link) sourceAddress(ctx context.Context) (netip.AddrPort, error) {
	var p peer.Peer
	if _, err := pb.NewMaintenanceClient(c).Status(ctx, &pb.StatusRequest{}, grpc.Peer(&p)); err != nil {
		return netip.AddrPort{}, err
	}
	return netip.ParseAddrPort(p.LocalAddr.String())
}

// drainWrites returns when the member has answered the writes that it has received. A member applies its
// proposals in order, so it is enough to send one more. The later rounds cover the requests that were still
// on their way from the socket to raft.
func (c *link) drainWrites(ctx context.Context) error {
	for range 3 {
		// Deleting a key that does not exist passes through raft, and makes no revision.
		_, err := pb.NewKVClient(c).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(c.prefix + "none")})
		if err == nil {
			err = wait.Sleep(ctx, 10*time.Millisecond)
		}
		if err != nil {
			return fmt.Errorf("wait for pending writes: %w", err)
		}
	}
	return nil
}
