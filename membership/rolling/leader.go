package rolling

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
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

// A MoveSession acts for one member, on its machine. It also assists when another session moves the
// leadership.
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

// delayExpiry is the time after which the kernel ends a delay.
const delayExpiry = 6 * time.Second

// The leader's session writes the phase of a move to phaseKey. Each session, its own too, answers under its
// member's ID. All keys of a move share one lease, whose end is the end of the move.
const (
	phaseKey = "phase"

	phasePrepare = "prepare" // finds out who takes part, before any client has to wait
	phaseDelay   = "delay"   // answered when requests are delayed and the pending ones are done
	answerUnable = "unable"

	leaseSeconds = 30
	prepareLimit = 10 * time.Second            // long enough to restart an interrupted command
	drainLimit   = delayExpiry - 2*time.Second // the rest is for the move
	attempts     = 3
	idlePoll     = 200 * time.Millisecond
	busyPoll     = 10 * time.Millisecond
	// linkLifetime bounds how long a session keeps using certificates that were replaced.
	linkLifetime = 10 * time.Second
)

// MoveLeader moves the leadership from this member to another. Meanwhile all sessions of the plan delay the
// requests to their members.
func (s *MoveSession) MoveLeader(ctx context.Context, to uint64) error {
	return s.moveLeader(ctx, to, false)
}

// MoveLeaderWithAll is MoveLeader, but returns an error instead of moving without the session of a voter.
func (s *MoveSession) MoveLeaderWithAll(ctx context.Context, to uint64) error {
	return s.moveLeader(ctx, to, true)
}

var errAbsent = errors.New("does not answer; if its command has ended, repeat it")

func (s *MoveSession) moveLeader(ctx context.Context, to uint64, withAll bool) error {
	c, err := s.dialMember(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	source, err := c.sourceAddress(ctx)
	if err != nil {
		return err
	}
	s.mover.Store(&source)
	defer s.mover.Store(nil)
	if !s.o.Off {
		m := &move{MoveSession: s, link: c, withAll: withAll}
		defer m.endDelays(ctx)
		if err := m.startDelays(ctx); errors.Is(err, errAbsent) {
			return err
		} else if err != nil && ctx.Err() == nil {
			s.warnUnprotected(err)
		}
	}
	_, err = pb.NewMaintenanceClient(c).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: to})
	return err
}

// A move is the leader's side of the exchange with all sessions.
type move struct {
	*MoveSession
	link   *link
	lease  int64
	voters []*pb.Member // that still take part

	withAll bool
}

// startDelays leads the sessions through both phases. If one is too slow, all start over.
func (m *move) startDelays(ctx context.Context) error {
	list, err := pb.NewClusterClient(m.link).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		return err
	}
	m.voters = slices.DeleteFunc(list.Members, (*pb.Member).GetIsLearner)
	for attempt := 1; ; attempt++ {
		lease, err := pb.NewLeaseClient(m.link).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: leaseSeconds})
		if err != nil {
			return err
		}
		m.lease = lease.ID
		absent, err := m.runPhase(ctx, phasePrepare, prepareLimit)
		if err != nil {
			return err
		}
		if m.withAll && len(absent) > 0 {
			return fmt.Errorf("steward on %s %w", absent[0].Name, errAbsent)
		}
		m.leaveOut(absent, "does not answer")
		slow, err := m.runPhase(ctx, phaseDelay, drainLimit)
		if err != nil || len(slow) == 0 || attempt == attempts {
			m.leaveOut(slow, "still waits for pending writes")
			return err
		}
		m.endDelays(ctx)
		if err := wait.Sleep(ctx, delayExpiry); err != nil { // until the delayed requests have been served
			return err
		}
	}
}

// endDelays revokes the lease. If that fails, the delays and the lease expire.
func (m *move) endDelays(ctx context.Context) {
	_, _ = pb.NewLeaseClient(m.link).LeaseRevoke(context.WithoutCancel(ctx),
		&pb.LeaseRevokeRequest{ID: m.lease})
}

// runPhase announces a phase, and returns the members whose sessions have not answered within a limit.
func (m *move) runPhase(ctx context.Context, phase string, limit time.Duration) ([]*pb.Member, error) {
	deadline := time.Now().Add(limit)
	if err := m.link.putSignal(ctx, phaseKey, signal{phase, m.lease}); err != nil {
		return nil, err
	}
	var silent []*pb.Member
	_, err := wait.Until(ctx, busyPoll, time.Until(deadline), func() (bool, error) {
		answers, err := m.link.readSignals(ctx)
		if err != nil {
			return false, err
		}
		var unable []*pb.Member
		silent = nil
		for _, v := range m.voters {
			if a := answers[memberKey(v.ID)]; a == (signal{answerUnable, m.lease}) {
				unable = append(unable, v)
			} else if a != (signal{phase, m.lease}) {
				silent = append(silent, v)
			}
		}
		m.leaveOut(unable, "cannot delay requests with nftables")
		return len(silent) == 0, nil
	})
	if err != nil {
		return nil, err
	}
	return silent, nil
}

func (m *move) leaveOut(members []*pb.Member, reason string) {
	for _, v := range members {
		m.warnUnprotected(fmt.Errorf("steward on %s %s", v.Name, reason))
	}
	m.voters = slices.DeleteFunc(m.voters, func(v *pb.Member) bool { return slices.Contains(members, v) })
}

// assistMoves takes part in every move of the plan, until ctx ends.
func (s *MoveSession) assistMoves(ctx context.Context) {
	for ctx.Err() == nil {
		if c, err := s.dialMember(ctx); err == nil {
			_, _ = wait.Until(ctx, idlePoll, linkLifetime, func() (bool, error) {
				signals, err := c.readSignals(ctx)
				if phase := signals[phaseKey]; phase.value == phasePrepare {
					s.assistMove(ctx, c, phase.lease)
				}
				a, accessErr := s.o.Access()
				return err != nil || accessErr != nil || !slices.Equal(a.Endpoints, c.endpoints), nil //nolint:nilerr // asked again
			})
			_ = c.Close()
		}
		_ = wait.Sleep(ctx, idlePoll)
	}
}

// assistMove delays the requests to this member during one move. The leader's session reports failures.
func (s *MoveSession) assistMove(ctx context.Context, c *link, lease int64) {
	// answer returns the signal that follows the phase.
	answer := func(phase string, limit time.Duration) (next signal) {
		if c.putSignal(ctx, memberKey(s.o.Member), signal{phase, lease}) == nil {
			_, _ = wait.Until(ctx, busyPoll, limit, func() (bool, error) {
				signals, _ := c.readSignals(ctx)
				next = signals[phaseKey]
				return next != signal{phase, lease}, nil
			})
		}
		return next
	}
	if answer(phasePrepare, 2*prepareLimit) != (signal{phaseDelay, lease}) {
		return
	}
	source, err := c.sourceAddress(ctx)
	if err != nil {
		return
	}
	exempt := []netip.AddrPort{source}
	if mover := s.mover.Load(); mover != nil {
		exempt = append(exempt, *mover)
	}
	d, err := startDelay(s.o.Ports, exempt...)
	if err != nil {
		_ = c.putSignal(ctx, memberKey(s.o.Member), signal{answerUnable, lease})
		return
	}
	defer d.release()
	if c.drainWrites(ctx) == nil {
		// The end of the lease comes from the new leader, so this member follows it by then.
		answer(phaseDelay, delayExpiry)
	}
}

// A signal is a phase of a move, or a session's answer.
type signal struct {
	value string
	lease int64
}

func memberKey(id uint64) string { return fmt.Sprintf("%016x", id) }

func (c *link) putSignal(ctx context.Context, key string, s signal) error {
	_, err := pb.NewKVClient(c).Put(ctx,
		&pb.PutRequest{Key: []byte(c.prefix + key), Value: []byte(s.value), Lease: s.lease})
	return err
}

// readSignals returns the plan's signals by key, as this member knows them.
func (c *link) readSignals(ctx context.Context) (map[string]signal, error) {
	resp, err := pb.NewKVClient(c).Range(ctx, &pb.RangeRequest{
		Key: []byte(c.prefix), RangeEnd: []byte(c.prefix + "\xff"), Serializable: true, Limit: 64,
	})
	signals := map[string]signal{}
	for _, kv := range resp.GetKvs() {
		signals[strings.TrimPrefix(string(kv.Key), c.prefix)] = signal{string(kv.Value), kv.Lease}
	}
	return signals, err
}
