package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// dismissWithin is for each member. The removal of the leader takes an election.
const dismissWithin = 2 * electionTime

// Dismiss removes members from a cluster that is about to be restored without them. That cluster ends in a
// moment, so there is no plan, no backup and no gate but etcd's own. Names that it lacks are ignored.
func Dismiss(ctx context.Context, s *session.Session, names []string) error {
	if len(names) == 0 {
		return nil
	}
	access, err := s.Access()
	if err != nil {
		return err
	}
	var setback error
	limit := time.Duration(len(names)) * dismissWithin
	isDone, err := wait.Until(ctx, time.Second/2, limit, func() (bool, error) {
		v, err := probe.Look(ctx, access, probe.Options{})
		isDone := false
		if err == nil {
			isDone, setback = dismissNext(ctx, s, access, v, names)
		}
		return isDone, err
	})
	if isDone || err != nil {
		return err
	}
	return fail.New(fail.Failed, fmt.Errorf("remove the other members: %w", setback), hint.F("{steward health}"))
}

// dismissNext begins with members that are down, which keeps the quorum, and ends with the leader.
func dismissNext(ctx context.Context, s *session.Session, access probe.Access, v *probe.View, names []string,
) (isDone bool, _ error) {
	label := func(m probe.Member) string { return cmp.Or(m.Name, cmp.Or(m.PeerURLs...)) }
	stays := func(m probe.Member) bool { return !slices.Contains(names, label(m)) }
	i := slices.IndexFunc(v.Answering(), func(a *probe.Answer) bool {
		isOwn := func(m probe.Member) bool { return m.ID == a.MemberID && stays(m) }
		return a.Quorum && slices.ContainsFunc(a.Members, isOwn)
	})
	if i < 0 {
		return false, errors.New("this member has no quorum")
	}
	own := v.Answering()[i]
	leaving := slices.DeleteFunc(slices.Clone(own.Members), stays)
	if len(leaving) == 0 {
		return true, nil
	}
	rank := func(m probe.Member) int {
		switch {
		case v.ByID(m.ID) == nil:
			return 0
		case m.ID == own.Leader:
			return 2
		}
		return 1
	}
	next := slices.MinFunc(leaving, func(a, b probe.Member) int { return rank(a) - rank(b) })
	conn, err := probe.DialURL(ctx, access, own.Endpoint, own.MemberID)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close() }() // the answer has arrived
	_, err = pb.NewClusterClient(conn).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: next.ID})
	if err != nil {
		return false, err
	}
	s.Note("removed %s from the old cluster", label(next))
	return false, errors.New("the member list still has " + label(next))
}
