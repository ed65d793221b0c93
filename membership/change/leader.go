package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/membership"
)

// MoveLeader moves the leadership to a member, or to the best one if none is named, and returns the new
// leader. It needs no plan.
func (s *Site) MoveLeader(ctx context.Context, to string, say func(format string, a ...any)) (membership.Spec,
	error,
) {
	cl, c, err := s.led(ctx, say)
	if err != nil {
		return membership.Spec{}, err
	}
	var target membership.Member
	if to != "" {
		if target, err = c.Find(to); err != nil {
			return membership.Spec{}, err
		}
		if target.ID == c.Leader {
			say("%s leads already", target.Spec)
			return target.Spec, nil
		}
	}
	leader, err := cl.moveLeader(ctx, c, c.Leader, target.ID)
	if err == nil && to != "" && leader.ID != target.ID {
		err = fail.New(fail.Failed, fmt.Errorf("%s was elected instead", leader.Spec),
			"run the same command again")
	}
	return leader.Spec, err
}

// MoveLeaderFrom moves the leadership to the best other voter, if this member leads.
func (s *Site) MoveLeaderFrom(ctx context.Context, from membership.ID,
	say func(format string, a ...any),
) error {
	cl, c, err := s.led(ctx, say)
	if err == nil && c.Leader == from {
		_, err = cl.moveLeader(ctx, c, from, 0)
	}
	return err
}

// led returns the cluster, which must have a leader.
func (s *Site) led(ctx context.Context, say func(string, ...any)) (*client, *membership.Cluster, error) {
	cl := s.client(say)
	c, err := cl.look(ctx)
	if err == nil {
		err = c.CheckLeader()
	}
	return cl, c, err
}

// moveLeaderAway moves the leadership away from the member that the plan removes, if that leads.
func (j *job) moveLeaderAway(ctx context.Context) error {
	c, err := j.survey(ctx)
	if err != nil {
		return err
	}
	if c.Leader != j.basis.Removes || len(c.Members) < 2 {
		return nil
	}
	if _, err := j.moveLeader(ctx, c, j.basis.Removes, 0); err != nil {
		return err
	}
	if c, err = j.survey(ctx); err != nil {
		return err
	}
	j.Output = map[string]uint64{"term": c.Term()}
	return nil
}

// moveLeader moves the leadership from one member to another (0: the best), and waits until it stays there.
func (c *client) moveLeader(ctx context.Context, in *membership.Cluster, from, to membership.ID) (
	membership.Member, error,
) {
	target, err := successor(in, from, to)
	if err != nil {
		return target, err
	}
	leader, _ := in.Member(from)
	c.say("moving the leadership from %s to %s", leader.Short(), target.Short())
	_, err = c.maintenance(leader).MoveLeader(ctx,
		&pb.MoveLeaderRequest{TargetID: uint64(target.ID)})
	if err != nil && !errors.Is(err, rpctypes.ErrNotLeader) {
		return target, err
	}
	for _, m := range in.Members { // the given endpoints may be only the old leader's
		if m.Answer != nil {
			c.access.Endpoints = append(slices.Clip(c.access.Endpoints), m.Answer.Endpoint)
		}
	}
	return c.awaitLeader(ctx, from, 0)
}

// successor returns the voter that is to lead: the requested one, or the one that has applied most.
func successor(c *membership.Cluster, from, to membership.ID) (best membership.Member, err error) {
	for _, m := range c.Members {
		switch {
		case m.Learner || m.ID == from || !c.Up(m) || to != 0 && m.ID != to ||
			m.Answer.Unapplied() > membership.MaxLag:
		case best.Answer == nil || m.Answer.Applied > best.Answer.Applied:
			best = m
		}
	}
	if best.Answer != nil {
		return best, nil
	}
	evidence, advice := "no other member is one", hint.Plain("bring another voter back, or add one")
	if m, ok := c.Member(to); ok {
		evidence, advice = m.String()+" is not", hint.F("name another one: {steward member list}")
	}
	return best, membership.Refuse(advice, membership.Gate{
		Rule: "only a healthy voter that has caught up can lead", Evidence: evidence,
	})
}

// awaitLeader waits until all members that answer have followed one leader, other than `gone`, for a while.
// The leader of the term `settled` has led for long enough already.
func (c *client) awaitLeader(ctx context.Context, gone membership.ID, settled uint64,
) (leader membership.Member, err error) {
	var since time.Time
	r := c.retry("waiting for a stable leader", c.pace.Start,
		func(ctx context.Context) (*membership.Cluster, error) {
			now, err := c.look(ctx)
			if err != nil {
				leader = membership.Member{} // its time begins again with the next answer
			}
			return now, err
		})
	for r.next(ctx) {
		now, ok := r.cluster.Member(r.cluster.Leader)
		if !ok || now.ID == gone {
			r.err = errors.New("no other member leads yet")
		}
		for _, m := range r.cluster.Members {
			if m.Answer != nil && !r.cluster.Up(m) && m.ID != gone {
				r.err = fmt.Errorf("%s does not follow the leader", m.Spec)
			}
		}
		if r.err != nil {
			leader = membership.Member{} // the time begins with a survey in which all follow
			continue
		}
		if now.ID != leader.ID {
			leader, since = now, time.Now()
		}
		ago := time.Since(since)
		if ago >= c.pace.Settle || (settled != 0 && r.cluster.Term() == settled) {
			return leader, nil
		}
		r.err = fmt.Errorf("%s has led for only %v", leader.Short(), ago.Round(time.Second))
	}
	return leader, r.err
}

// awaitCalm precedes the plan's first change of the members. If the raft term is not that of the plan, or of
// its own change of leader, there was an election since: then the new leader must have led for a while.
func (j *job) awaitCalm(ctx context.Context) error {
	planned, err := j.expectedTerm()
	if err != nil || planned == 0 {
		return err
	}
	var leader membership.ID
	var term uint64
	var since time.Time
	r := j.retry("waiting for a stable leader", j.pace.Retry, j.survey)
	for r.next(ctx) {
		c := r.cluster
		if c.Term() == planned || begun(j.basis, c) {
			return nil
		}
		if c.Term() != term || c.Leader != leader {
			term, leader, since = c.Term(), c.Leader, time.Now()
		}
		ago := time.Since(since)
		if term != 0 && ago >= j.pace.Calm {
			return nil
		}
		why := fmt.Errorf("leadership is not stable: term %d began %v ago, and the plan was made in term %d",
			term, ago.Round(time.Second), planned)
		if term == 0 {
			why = errors.New("leadership is not stable: no member leads")
		}
		r.err = fail.Refused(why, hint.F("find out why ({steward health}), then run the same command again"))
	}
	return r.err
}

func (j *job) expectedTerm() (uint64, error) {
	var moved struct {
		Term uint64 `json:"term"`
	}
	if _, has := j.Plan.Step(membership.ActionMoveLeader); has {
		if _, err := j.Result(membership.ActionMoveLeader, &moved); err != nil {
			return 0, err
		}
	}
	return max(j.basis.Term, moved.Term), nil
}

// begun reports whether the first change of a plan was made.
func begun(b membership.Basis, c *membership.Cluster) bool {
	if b.Removes != 0 {
		_, there := c.Member(b.Removes)
		return !there
	}
	if b.Updates != nil {
		m, ok := c.Member(b.Updates.ID)
		return ok && address.SameSet(m.PeerURLs, b.Updates.PeerURLs)
	}
	m, ok := b.Added(c)
	return ok && b.Member(m.ID).ID == 0
}
