package change

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/membership"
)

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
