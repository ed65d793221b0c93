package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/probe"
)

// member is a connection to one member that has a quorum.
type member struct {
	*probe.Answer
	cluster object.ClusterID
	cli     *clientv3.Client
	rev     object.Revision // the cluster's, by a linearizable read
	term    uint64
	voters  []*probe.Answer // all of its side that have a quorum
	survey  probe.View      // from which it was chosen
}

func (m *member) close() { _ = m.cli.Close() }

const (
	// Windows of a watch's connection: what the server may have in flight. They are set so that they do not
	// grow to gRPC's 16 MiB.
	streamWindow = 1 << 20
	connWindow   = 2 << 20

	// askTimeout bounds one question to a member.
	askTimeout = 5 * time.Second
)

// votersOf returns the voters of a side that have a quorum, except some.
func votersOf(s probe.Side, except []uint64) []*probe.Answer {
	return slices.DeleteFunc(slices.Clone(s), func(a *probe.Answer) bool {
		return a.Learner || !a.Quorum || slices.Contains(except, a.MemberID)
	})
}

// survey asks the members that may be watched. It is an error if only the local one may, and that differs.
func (r *Recorder) survey(ctx context.Context) (*probe.View, error) {
	v, err := r.o.Cluster.Look(ctx)
	if err != nil {
		return nil, err
	}
	answers, err := v.OneCluster()
	if len(votersOf(answers, nil)) == 0 {
		return nil, errors.Join(errors.New("no voter with a quorum to watch"), err)
	}
	if !r.o.Cluster.Local {
		return v, nil
	}
	whole := probe.SidesOf(probe.WholeView(ctx, r.o.Cluster.Access, v))
	if whole.StateOf(answers[0].MemberID) == probe.MemberDiverged {
		return nil, errors.New("the local member has other data than most")
	}
	return v, nil
}

// connect connects to a voter that has a quorum, on the side that speaks for the cluster: in the order of the
// endpoints given, then any other. After a failure, it begins after the member that was tried last.
func (r *Recorder) connect(ctx context.Context) (*member, error) {
	v, err := r.survey(ctx)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	dissent := slices.Clone(r.dissent)
	r.mu.Unlock()
	cluster := probe.SidesOf(v)
	side := cluster.Speaker(func(s probe.Side) bool { return len(votersOf(s, dissent)) == 0 })
	voters := votersOf(side, dissent)
	if len(voters) == 0 {
		voters = votersOf(side, nil)
	}
	var last uint64
	r.update(func(s *Status) {
		if s.State == Reconnecting {
			last = s.Member
		}
	})
	if i := slices.IndexFunc(voters, func(a *probe.Answer) bool { return a.MemberID == last }); i >= 0 {
		voters = slices.Concat(voters[i+1:], voters[:i+1])
	}
	slices.SortStableFunc(voters, func(a, b *probe.Answer) int {
		return cmp.Compare(cluster.StateOf(a.MemberID), cluster.StateOf(b.MemberID))
	})
	for _, a := range voters {
		m, dialErr := r.dial(ctx, a)
		if dialErr == nil {
			m.voters = voters
			m.survey = *v
			return m, nil
		}
		err = errors.Join(err, dialErr)
	}
	return nil, cmp.Or(err, errors.New("the members differ, and none of them has a quorum"))
}

// dial connects to one member and asks it, through a quorum, for the cluster's revision.
func (r *Recorder) dial(ctx context.Context, a *probe.Answer) (*member, error) {
	cli, err := clientv3.New(clientv3.Config{
		Endpoints: []string{a.Endpoint}, TLS: r.o.Cluster.Credentials().TLS, Username: r.o.Cluster.Username,
		Password:    r.o.Cluster.Password,
		DialTimeout: askTimeout, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 5 * time.Second,
		Logger: zap.NewNop(), Context: context.WithoutCancel(ctx),
		DialOptions: append([]grpc.DialOption{
			grpc.WithNoProxy(), grpc.WithInitialWindowSize(streamWindow),
			grpc.WithInitialConnWindowSize(connWindow), grpc.WithContextDialer(DialBatching),
		}, r.o.Cluster.DialOptions...),
	})
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", a.Endpoint, err)
	}
	m := &member{Answer: a, cluster: object.ClusterID(a.ClusterID), cli: cli}
	if m.rev, m.term, err = m.newest(ctx); err != nil {
		m.close()
		return nil, err
	}
	return m, nil
}

// refresh updates the revision and the term.
func (m *member) refresh(ctx context.Context) (err error) {
	m.rev, m.term, err = m.newest(ctx)
	return err
}

// newest returns the cluster's newest revision and its raft term, as a quorum confirms them.
func (m *member) newest(ctx context.Context) (object.Revision, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	resp, err := m.cli.Get(ctx, "\x00")
	if err != nil {
		return 0, 0, fmt.Errorf("ask %s for the newest revision: %w", m.Endpoint, err)
	}
	if id := object.ClusterID(resp.Header.ClusterId); id != m.cluster {
		return 0, 0, fmt.Errorf("%s now belongs to cluster %s, not to %s", m.Endpoint, id, m.cluster)
	}
	return object.Revision(resp.Header.Revision), resp.Header.RaftTerm, nil
}

// holds reports whether the member can still read the key space at a revision.
func (m *member) holds(ctx context.Context, rev object.Revision) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_, err := m.cli.Get(ctx, "\x00", clientv3.WithRev(int64(rev)))
	if errors.Is(err, rpctypes.ErrCompacted) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("ask %s for revision %d: %w", m.Endpoint, rev, err)
	}
	return true, nil
}
