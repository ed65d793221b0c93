package change

import (
	"context"
	"fmt"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
	"etcd-steward/membership/quorum"
)

// addMember adds the new member, unless the cluster has it already.
func (j *job) addMember(ctx context.Context) error {
	if err := j.awaitCalm(ctx); err != nil {
		return err
	}
	n, kind := *j.basis.Adds, quorum.AddLearner
	if n.Voter {
		kind = quorum.AddVoter
	}
	r := j.retry("adding the member", j.pace.Add, j.survey)
	for r.next(ctx) {
		if m, ok := j.basis.Added(r.cluster); ok {
			if !m.Learner && !n.Voter && m.Name == "" {
				return membership.Outdated("%s was added as a voter", m)
			}
			j.Output = map[string]membership.ID{"id": m.ID} // for people: the new machine asks the cluster
			return nil
		}
		if r.err = r.cluster.Allow(quorum.Step{
			Kind: kind, ID: membership.NewID,
			Name: n.Name,
		}); r.err != nil {
			continue
		}
		_, r.err = j.voters(r.cluster).MemberAdd(ctx,
			&pb.MemberAddRequest{PeerURLs: []string{n.PeerURL}, IsLearner: !n.Voter})
		// etcd derives the ID from the URL and the second, so it may be that of a member which was removed in
		// this very second.
		if final(r.err, rpctypes.ErrMemberNotFound) {
			break
		}
	}
	return r.err
}

// initialCluster returns the --initial-cluster of the new member, from the cluster's own list at this moment.
// It refuses if the cluster has no such member.
func (j *job) initialCluster(ctx context.Context) (string, error) {
	c, err := j.survey(ctx)
	if err != nil {
		return "", err
	}
	n := j.basis.Adds
	m, ok := j.basis.Added(c)
	if !ok {
		return "", fail.Refused(
			fmt.Errorf("cluster %s has no member at %s: %s was not added", c.ID, n.PeerURL, n.Name),
			hint.F("check the members: {steward member list}; then roll the plan back: {steward plan rollback %s --party %s}",
				j.Plan.ID, n.Name))
	}
	return initialCluster(c.Specs(), m.ID, n.Name), nil
}

// initialCluster names every member by the URLs that the cluster knows. etcd compares the URLs, and their
// number.
func initialCluster(members []membership.Spec, id membership.ID, name string) string {
	var all []string
	for _, m := range members {
		switch {
		case m.ID == id:
			m.Name = name
		case m.Name == "":
			m.Name = "unstarted-" + m.ID.String()
		}
		for _, u := range m.PeerURLs {
			all = append(all, m.Name+"="+u)
		}
	}
	return strings.Join(all, ",")
}

// Evict removes the member that a plan has added, as long as it is a learner or never started. Rolling back
// does the same; this is for when the new machine cannot do its part of that.
func (s *Site) Evict(ctx context.Context, p *plan.Plan, say func(format string, a ...any)) error {
	j, err := s.begin(&plan.Task{Plan: p})
	if err != nil {
		return err
	}
	j.say = say
	return j.evict(ctx)
}

func (j *job) evict(ctx context.Context) error {
	// The learner is the plan's, also if another plan changed the cluster.
	r := j.retry("removing the new member again", j.pace.Retry, j.look)
	for r.next(ctx) {
		if j.basis.Adds == nil || r.cluster.ID != j.basis.ClusterID {
			return j.basis.Outdated(r.cluster.ID, j.basis.Members)
		}
		m, ok := j.basis.Added(r.cluster)
		if !ok {
			return nil
		}
		if !m.Learner && !j.basis.Adds.Voter {
			return fail.Refused(fmt.Errorf("%s is a voter already", m),
				hint.F("remove it with a plan of its own: {steward member remove %s}", m.ID))
		}
		if r.told.IsZero() {
			j.say("removing %s again", m)
			r.told = time.Now()
		}
		if r.remove(ctx, m.ID) {
			break
		}
	}
	return r.err
}
