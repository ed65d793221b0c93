package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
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
		m, dialErr := dial(ctx, r.o.Cluster.Access, a)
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
func dial(ctx context.Context, access probe.Access, a *probe.Answer) (*member, error) {
	cli, err := clientv3.New(clientv3.Config{
		Endpoints: []string{a.Endpoint}, TLS: access.Credentials().TLS, Username: access.Username,
		Password:    access.Password,
		DialTimeout: askTimeout, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 5 * time.Second,
		Logger: zap.NewNop(), Context: context.WithoutCancel(ctx),
		DialOptions: append([]grpc.DialOption{
			grpc.WithNoProxy(), grpc.WithInitialWindowSize(streamWindow),
			grpc.WithInitialConnWindowSize(connWindow), grpc.WithContextDialer(DialBatching),
		}, access.DialOptions...),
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

// listMembers returns the members that have started, as a quorum confirms them.
func (m *member) listMembers(ctx context.Context) (all []timeline.Member, _ error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	list, err := m.cli.MemberList(ctx)
	if err != nil {
		return nil, fmt.Errorf("ask %s for the members: %w", m.Endpoint, err)
	}
	for _, listed := range list.Members {
		if listed.Name != "" && len(listed.PeerURLs) > 0 {
			all = append(all, timeline.Member{ID: fmt.Sprintf("%016x", listed.ID), ClusterMember: object.ClusterMember{
				Name: listed.Name, PeerURLs: listed.PeerURLs, ClientURLs: listed.ClientURLs,
			}})
		}
	}
	return all, nil
}

// noteMembers stores the members unless they are the known ones, and returns those that the store has then.
func (l *openLog) noteMembers(ctx context.Context, m *member, t object.Timeline, known []timeline.Member,
) []timeline.Member {
	members, err := m.listMembers(ctx)
	if err != nil || timeline.SameMembers(members, known) {
		return known
	}
	ctx, cancel := context.WithTimeout(ctx, 2*askTimeout)
	defer cancel()
	rev, _, err := m.newest(ctx)
	if err == nil {
		err = timeline.NoteMembers(ctx, l.o.Repo, t, rev, members)
	}
	if err != nil && !errors.Is(err, store.Denied) { // a refusal would only be repeated
		l.o.Log.Debug("members not stored", "error", err)
		return known
	}
	return members
}

// recordMembers stores each change of the members, which a watch does not show.
func (s *session) recordMembers(ctx context.Context) {
	var known []timeline.Member
	for range ticks(ctx, s.r.o.Progress) {
		s.r.mu.Lock()
		t := s.r.known.timeline
		continues := !s.r.known.away && s.r.tail.check.Revision == 0
		s.r.mu.Unlock()
		if continues {
			known = s.r.noteMembers(ctx, s.m, t, known)
		}
	}
}

// watchBug is a bug of etcd's watch that loses, repeats or reorders events, and the release that fixed it
// (etcd CHANGELOG-3.4 to 3.6).
type watchBug struct {
	minor, fixed int // 3.minor before 3.minor.fixed
	what         string
}

const (
	earlyProgress  = "progress before its events (#15515)"
	lostEvents     = "events lost after a compaction (#17612)"
	lostTombstones = "deletions lost at a compaction's revision (#19249)"
	oldEvents      = "old events from a future revision (#20286)"
	untested       = "older than any version that the change log was tested with"
)

var watchBugs = []watchBug{
	{4, 25, earlyProgress},
	{4, 31, lostEvents},
	{4, 36, lostTombstones},
	{4, 38, oldEvents},
	{5, 8, earlyProgress},
	{5, 13, lostEvents},
	{5, 18, lostTombstones},
	{5, 22, oldEvents},
	{6, 2, oldEvents},
}

// watchBugsOf returns how a server's version is known to lose watch events, or "". What cannot be parsed as a
// version is not judged.
func watchBugsOf(version string) string {
	var minor, patch int
	if n, _ := fmt.Sscanf(version, "3.%d.%d", &minor, &patch); n != 2 {
		return ""
	}
	if minor < 4 {
		return untested
	}
	var why []string
	for _, b := range watchBugs {
		if b.minor == minor && patch < b.fixed {
			why = append(why, b.what)
		}
	}
	return strings.Join(why, "; ")
}

// trustProgress reports whether a server's progress notifications come after the events that they refer to.
func trustProgress(version string) bool {
	why := watchBugsOf(version)
	return why != untested && !strings.Contains(why, earlyProgress)
}
