package act

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/uptime"
	"etcd-steward/membership"
)

// watchLeast is how many surveys it takes, however slow each is.
const watchLeast = 3

// watchFor returns how long to watch a member until it has been silent for long enough: since the plan was
// made, if that was during the same boot of this machine, or else from now.
func watchFor(b membership.Basis, now uptime.Moment, p Pace) time.Duration {
	left := p.Dead
	if b.Silent != nil {
		left -= now.Since(*b.Silent)
	}
	return max(left, min(p.Watch, p.Dead))
}

// confirmDead waits until the member has been silent for long enough, here and for the others. An answer ends
// it.
func (j *job) confirmDead(ctx context.Context) error {
	end := time.Now().Add(watchFor(j.basis, uptime.Now(), j.pace))
	// A survey that nobody answers ends it: it says nothing of the member, and its time must not count.
	r := j.retry("watching the member", 0, j.survey)
	heard := map[membership.ID]float64{}
	for round := 1; r.next(ctx); round++ {
		m, ok := r.cluster.Member(j.basis.Removes)
		if !ok {
			return nil // it was removed before a crash
		}
		if m.Answer != nil {
			return fail.Refused(fmt.Errorf("%s answers at %s: it is not dead", m.Spec, m.Answer.Endpoint),
				"roll this plan back, as the member is back; or replace it with a plan made with --force "+
					"REASON")
		}
		if err := j.checkUnconnected(ctx, m, heard, round == 1); err != nil {
			return err
		}
		left := time.Until(end)
		if left <= 0 && round >= watchLeast {
			return nil
		}
		if round == 1 {
			j.say("%s does not answer; watching it for another %v", m.Short(),
				max(left, 0).Round(time.Second))
		}
	}
	return r.err
}

// checkUnconnected wants no other member connected with this one, by their metrics: silence here is not
// death. heard has the bytes that each had received from it at the previous call.
//
// A reported connection is not enough: a member that has joined also counts its first one, which etcd never
// closes (server, rafthttp/remote.go). A living member answers the leader's heartbeats, or asks for votes.
func (j *job) checkUnconnected(ctx context.Context, m membership.Member, heard map[membership.ID]float64,
	tell bool,
) error {
	c, err := j.lookFor(ctx, probe.Options{Metrics: true})
	if err != nil {
		return err
	}
	leaderKnown := slices.ContainsFunc(c.Members, func(x membership.Member) bool {
		return x.Answer != nil && x.Answer.Metrics != nil && x.Answer.Leader == uint64(x.ID)
	})
	known := false
	for _, x := range c.Members {
		if x.Learner || x.Answer == nil || x.Answer.Metrics == nil {
			continue
		}
		known = true
		before, asked := heard[x.ID]
		heard[x.ID] = x.Answer.Metrics.Received[uint64(m.ID)]
		if x.Answer.Metrics.Peers[uint64(m.ID)] && (!leaderKnown || asked && heard[x.ID] > before) {
			return fail.New(fail.Failed,
				fmt.Errorf("%s does not answer here, but %s is connected with it: it is not dead", m.Spec,
					x.Spec),
				"find out why it cannot be reached from here (client port, firewall, certificates); "+
					"or replace it with a plan made with --force REASON")
		}
	}
	if !known && tell {
		j.say("no member's metrics can be read: its death is confirmed from this machine only")
	}
	return nil
}
