package change

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/membership"
)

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
