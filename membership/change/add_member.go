package change

import (
	"context"
	"errors"
	"fmt"
	"math"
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

// learner returns the member that the plan adds or promotes.
func (j *job) learner(c *membership.Cluster) (membership.Member, error) {
	m, ok := c.Member(j.basis.Promotes)
	if j.basis.Adds != nil {
		m, ok = j.basis.Added(c)
	}
	if !ok {
		return m, fail.New(fail.Failed, errors.New("the learner is no longer a member: it was removed"),
			hint.F("roll this plan back ({steward plan rollback %s}), and add the member again", j.Plan.ID))
	}
	return m, nil
}

// catchUp waits until the learner has all that the leader has. One that makes no progress is removed again:
// it would only block the next change.
func (j *job) catchUp(ctx context.Context) error {
	p := pursuit{hold: j.pace.Hold, noProgress: j.pace.NoProgress}
	r := j.retry("waiting for the learner", math.MaxInt64, j.survey)
	for r.next(ctx) {
		m, err := j.learner(r.cluster)
		if err != nil || !m.Learner { // it was promoted before a crash
			return err
		}
		leader, _ := r.cluster.Member(r.cluster.Leader)
		x := sample{at: time.Now(), leader: math.MaxUint64} // unknown: no learner is near
		if m.Answer != nil {
			x.learner = m.Answer.Applied
		}
		if leader.Answer != nil {
			x.leader = max(leader.Answer.Index, leader.Answer.Applied)
		}
		ready, stalled, text := p.add(x)
		switch {
		case ready:
			j.Output = map[string]uint64{"leader": x.leader, "learner": x.learner}
			return nil
		case stalled:
			return j.giveUp(ctx, m, text)
		}
		r.err = errors.New(text)
	}
	return r.err
}

// giveUp removes the learner, if the plan has added it.
func (j *job) giveUp(ctx context.Context, m membership.Member, text string) error {
	err := fmt.Errorf("learner %s made no progress for %v: %s", m.Spec, j.pace.NoProgress, text)
	if j.basis.Adds == nil {
		return fail.New(fail.Failed, err,
			hint.F("check its log; remove it with: {steward member remove %s}", m.ID))
	}
	if e := j.evict(ctx); e != nil {
		return errors.Join(err, fmt.Errorf("remove it again: %w", e))
	}
	return fail.New(fail.Failed, fmt.Errorf("%w; it was removed again", err),
		hint.F("check its log and the network between the members; then roll this plan back ({steward plan rollback %s}), and make a new one",
			j.Plan.ID))
}

// sample is how far a learner was at one moment.
type sample struct {
	at      time.Time
	leader  uint64 // the last entry of the leader
	learner uint64 // the last entry that the learner has applied; 0: it did not answer
}

func (x sample) lag() uint64 { return x.leader - min(x.leader, x.learner) }

// near is stricter than etcd, which would promote a learner that lacks a tenth of the log.
func (x sample) near() bool { return x.learner > 0 && x.lag() < max(1000, x.leader/1000) }

// pursuit follows a learner until it has caught up for a while, or makes no progress.
type pursuit struct {
	hold, noProgress time.Duration

	since sample    // from when on it has been near
	level time.Time // from when on it has lacked no more than levelLag
	best  uint64    // the last entry that it was seen to have applied
	moved time.Time // when that changed
}

// levelLag is what a busy leader appends between its answer and the learner's.
const levelLag = 10

// add evaluates a sample. ready: the learner has been near for `hold`, and is not further behind than at its
// begin, apart from entries between two answers. One that stays level has no lag that could grow, so a fifth
// of that time suffices. stalled: it is not near, and has not moved for `noProgress`.
func (p *pursuit) add(x sample) (ready, stalled bool, text string) {
	if x.learner > p.best || p.moved.IsZero() {
		p.best, p.moved = max(p.best, x.learner), x.at
	}
	if !x.near() || x.lag() > levelLag {
		p.level = time.Time{}
	} else if p.level.IsZero() {
		p.level = x.at
	}
	if !x.near() {
		p.since = sample{}
		text = fmt.Sprintf("it lacks %d of %d entries", x.lag(), x.leader)
		if x.learner == 0 {
			text = "it does not answer"
		}
		return false, x.at.Sub(p.moved) >= p.noProgress, text
	}
	if p.since.at.IsZero() || x.lag() > p.since.lag()+membership.MaxLag { // it falls behind again
		p.since = x
	}
	return x.at.Sub(p.since.at) >= p.hold || !p.level.IsZero() && x.at.Sub(p.level) >= p.hold/5, false,
		fmt.Sprintf("it lacks %d entries; watching it for up to %v", x.lag(), p.hold)
}

// promote makes the learner a voter, once etcd agrees that it has caught up and every voter is up.
func (j *job) promote(ctx context.Context) error {
	if err := j.awaitCalm(ctx); err != nil {
		return err
	}
	r := j.retry("promoting the learner", j.pace.Promote, j.survey)
	for r.next(ctx) {
		m, err := j.learner(r.cluster)
		if err != nil || !m.Learner {
			return err
		}
		if r.err = r.cluster.Allow(quorum.Step{Kind: quorum.Promote, ID: uint64(m.ID)}); r.err != nil {
			continue
		}
		_, r.err = j.leaderFirst(r.cluster).MemberPromote(ctx, &pb.MemberPromoteRequest{ID: uint64(m.ID)})
		if final(r.err, rpctypes.ErrMemberNotLearner) {
			break
		}
	}
	return r.err
}
