package pod

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

const (
	// changeLimit is more than etcd takes to give a change of members up.
	changeLimit = 10 * time.Second
	// settleLimit bounds the waits that only spare etcd a failed first start.
	settleLimit = 6 * time.Second
	settlePoll  = 200 * time.Millisecond
)

// join makes this member a learner of the side with a quorum. Its old ID is never used again, even if it
// seems not to have started: that member may have promised entries that this disk lacks.
func (m *member) join(ctx context.Context, s *sight, c recovery.Choice) (bootstrap, error) {
	m.cause = cmp.Or(m.cause, c.Found) // a second attempt finds the data set aside
	m.testify(recovery.Joining)
	defer func() { m.testify(m.peerState()) }()
	conn, err := dialVoter(ctx, s, c.Endpoints)
	if err != nil {
		return bootstrap{}, err
	}
	defer func() { _ = conn.Close() }() // the answers have arrived
	cluster := pb.NewClusterClient(conn)
	var joins []string
	for _, peer := range s.Peers {
		if peer.State == recovery.Serving && !peer.IsStranger() {
			joins = append(joins, peer.URL)
		}
	}
	err = m.remember(memory{Memory: m.memory.Memory, Joins: joins})
	if err == nil {
		err = m.leave(ctx, cluster)
	}
	if err == nil {
		err = errors.Join(m.etcd.setAside(c.Why), m.etcd.dropRequest())
	}
	if err != nil {
		return bootstrap{}, err
	}
	m.disk = recovery.Disk{State: recovery.NoData, Dir: m.disk.Dir}
	m.awaitVersion(ctx, s)
	added, err := cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: m.etcd.peerURLs, IsLearner: true})
	switch {
	case errors.Is(err, rpctypes.ErrTooManyLearners):
		return bootstrap{}, errors.New("another member joins first")
	case errors.Is(err, rpctypes.ErrUnhealthy):
		return bootstrap{}, s.explainUnhealthy()
	case err != nil:
		return bootstrap{}, fmt.Errorf("etcd takes no learner at %s: %w", m.etcd.peerURLs[0], err)
	}
	err = m.remember(memory{})
	if err != nil {
		return bootstrap{}, err
	}
	id := added.GetMember().GetID()
	m.awaitListed(ctx, s, id)
	m.Note("steward: %s It joins cluster %s as the learner %s.", m.cause,
		recovery.ID(added.GetHeader().GetClusterId()), recovery.ID(id))
	return bootstrap{cluster: initialCluster(added.GetMembers(), id, m.etcd.name), state: "existing"}, nil
}

// initialCluster keeps the others' names where it can. A new member tells them until it has caught up, and
// stewardd may store what it tells.
func initialCluster(members []*pb.Member, own uint64, ownName string) string {
	var pairs []string
	taken := []string{"", ownName}
	for _, listed := range members {
		name := listed.GetName()
		switch {
		case listed.GetID() == own:
			name = ownName
		case slices.Contains(taken, name), strings.ContainsAny(name, ",=&;+%"):
			name = "member-" + recovery.ID(listed.GetID()) // etcd matches the others by their URLs
		}
		taken = append(taken, name)
		for _, url := range listed.GetPeerURLs() {
			pairs = append(pairs, name+"="+url)
		}
	}
	return strings.Join(pairs, ",")
}

// explainUnhealthy names a voter that keeps etcd from adding members.
func (s *sight) explainUnhealthy() error {
	err := errors.New("etcd takes a new member only once all others have been connected for 5 seconds")
	for _, side := range s.Sides {
		for _, v := range side.Voters {
			if side.Quorum && !side.Has(v) && !address.In(s.PeerURLs, v.PeerURL) {
				return fail.Hint(err,
					hint.F("start %s; or in the pod of stewardd: {steward member remove %[1]s}", v.Label()))
			}
		}
	}
	return err
}

func dialVoter(ctx context.Context, s *sight, endpoints []string) (*probe.Conn, error) {
	for _, a := range s.view.Answering() {
		isOnSide := slices.ContainsFunc(a.Members, func(listed probe.Member) bool {
			return listed.ID == a.MemberID && slices.ContainsFunc(endpoints, listed.Leads)
		})
		if !a.Quorum || (!isOnSide && !slices.Contains(endpoints, a.Endpoint)) {
			continue
		}
		conn, err := probe.DialURL(ctx, s.access, a.Endpoint, a.MemberID)
		if err == nil {
			conn.Limit = changeLimit
		}
		return conn, err
	}
	return nil, errors.New("no voter with a quorum answers")
}

// leave removes this member's own entry from the member list, if it has one.
func (m *member) leave(ctx context.Context, cluster pb.ClusterClient) error {
	list, err := cluster.MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
	if err != nil {
		return fmt.Errorf("list the members: %w", err)
	}
	for _, listed := range list.GetMembers() {
		if !slices.ContainsFunc(listed.GetPeerURLs(), m.etcd.isOwn) {
			continue
		}
		// The survey may have read the list of a member that lagged.
		isCurrent := m.disk.State == recovery.Sound && recovery.ID(listed.GetID()) == m.disk.Member
		if isCurrent && m.etcd.readRequest() == nil {
			return errors.New("the cluster lists this member after all")
		}
		_, err = cluster.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: listed.GetID()})
		if err != nil {
			return fmt.Errorf("etcd does not remove the old member yet: %w", err)
		}
	}
	return nil
}

// awaitVersion waits until a young cluster has chosen its version. Before that, a new member refuses to
// start.
func (m *member) awaitVersion(ctx context.Context, s *sight) {
	m.awaitPeers(ctx, s, func(ctx context.Context, peerURL string) bool {
		var v struct {
			Server  string `json:"etcdserver"`
			Cluster string `json:"etcdcluster"`
		}
		body, _ := m.etcd.get(ctx, peerURL, "/version")
		err := json.Unmarshal(body, &v)
		return err != nil || strings.HasPrefix(v.Server, strings.TrimSuffix(v.Cluster, "0"))
	})
}

// awaitListed waits until all have applied the addition. etcd compares its settings with the list of any one.
func (m *member) awaitListed(ctx context.Context, s *sight, id uint64) {
	m.awaitPeers(ctx, s, func(ctx context.Context, peerURL string) bool {
		isNew := func(listed probe.Member) bool { return listed.ID == id }
		return slices.ContainsFunc(m.etcd.ask(ctx, peerURL).members, isNew)
	})
}

func (m *member) awaitPeers(ctx context.Context, s *sight, isReady func(context.Context, string) bool) {
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	for _, peer := range s.Peers {
		// If it is not, etcd ends, and the next start joins again.
		_, _ = wait.Until(ctx, settlePoll, settleLimit, func() (bool, error) {
			return peer.State != recovery.Serving || isReady(ctx, peer.URL), nil
		})
	}
}
