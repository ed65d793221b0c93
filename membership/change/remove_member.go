package change

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

// removeMember removes the plan's member.
func (j *job) removeMember(ctx context.Context) error {
	if err := j.awaitCalm(ctx); err != nil {
		return err
	}
	j.Output = map[string]membership.ID{"removed": j.basis.Removes}
	r := j.retry("removing the member", j.pace.Retry, j.survey)
	for r.next(ctx) {
		if _, ok := r.cluster.Member(j.basis.Removes); !ok || r.remove(ctx, j.basis.Removes) {
			break
		}
	}
	return r.err
}

// waitGone waits until no member lists the removed one, disarms its alarms, which etcd keeps, and waits for a
// stable leader.
func (j *job) waitGone(ctx context.Context) error {
	r := j.retry("waiting until no member lists the removed one", j.pace.Start, j.survey)
	for r.next(ctx) {
		if m, ok := r.cluster.Member(j.basis.Removes); ok {
			r.err = fmt.Errorf("%s is still a member", m.Spec)
			continue
		}
		for _, m := range r.cluster.Members {
			if m.Answer != nil && slices.ContainsFunc(m.Answer.Members,
				func(x probe.Member) bool { return membership.ID(x.ID) == j.basis.Removes }) {
				r.err = fmt.Errorf("%s still lists it", m.Spec)
			}
		}
		if r.err != nil {
			continue
		}
		alarms := j.alarmsOfRemoved(r.cluster)
		if len(alarms) == 0 {
			_, err := j.awaitLeader(ctx, j.basis.Removes, j.basis.Term)
			return err
		}
		if r.err = j.disarm(ctx, r.cluster, alarms); r.err == nil {
			r.err = errors.New("its alarms were raised until now")
		}
	}
	return r.err
}

// alarmsOfRemoved returns the kinds of the removed member's alarms.
func (j *job) alarmsOfRemoved(c *membership.Cluster) (kinds []string) {
	for _, m := range c.Members {
		if m.Answer == nil {
			continue
		}
		for _, a := range m.Answer.Alarms {
			if membership.ID(a.Member) == j.basis.Removes && !slices.Contains(kinds, a.Kind) {
				kinds = append(kinds, a.Kind)
			}
		}
	}
	return kinds
}

func (j *job) disarm(ctx context.Context, c *membership.Cluster, kinds []string) error {
	leader, _ := c.Member(c.Leader)
	for _, kind := range kinds {
		j.say("disarming the alarm %s of the removed member", kind)
		if _, err := j.maintenance(leader).Alarm(ctx, &pb.AlarmRequest{
			Action: pb.AlarmRequest_DEACTIVATE, MemberID: uint64(j.basis.Removes),
			Alarm: pb.AlarmType(pb.AlarmType_value[kind]),
		}); err != nil {
			return err
		}
	}
	return nil
}

// watchLeast is how many surveys it takes, however slow each is.
const watchLeast = 3

// watchFor returns how long to watch a member until it has been silent for long enough: since the plan was
// made, if that was during the same boot of this machine, or else from now.
func watchFor(b membership.Basis, now platform.Moment, p Pace) time.Duration {
	left := p.Dead
	if b.Silent != nil {
		left -= now.Since(*b.Silent)
	}
	return max(left, min(p.Watch, p.Dead))
}

// confirmDead waits until the member has been silent for long enough, here and for the others. An answer ends
// it. A member that this machine keeps stopped cannot come back, so a few surveys are enough.
func (j *job) confirmDead(ctx context.Context) error {
	end := time.Now().Add(watchFor(j.basis, platform.CurrentMoment(), j.pace))
	// A survey that nobody answers ends it: it says nothing of the member, and its time must not count.
	r := j.retry("watching the member", 0, j.survey)
	heard := traffic{}
	held := true // at every survey so far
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
		witnessed, err := j.checkUnconnected(ctx, m, heard, round == 1)
		if err != nil {
			return err
		}
		held = held && witnessed && j.keepsStopped(ctx, m.Spec)
		if held && round >= watchLeast {
			j.say("%s is stopped on this machine, and sends nothing to the others", m.Short())
			return nil
		}
		left := time.Until(end)
		if left <= 0 && round >= watchLeast {
			return nil
		}
		if round == 1 && !held {
			j.say("%s does not answer; watching it for another %v", m.Short(),
				max(left, 0).Round(time.Second))
		}
	}
	return r.err
}

// checkUnconnected wants no other member connected with this one, by their metrics: silence here is not
// death. It reports whether any could be asked.
func (j *job) checkUnconnected(ctx context.Context, m membership.Member, heard traffic, tell bool) (bool,
	error,
) {
	c, err := j.lookFor(ctx, probe.Options{Metrics: true})
	if err != nil {
		return false, err
	}
	witnesses := slices.DeleteFunc(slices.Clone(c.Members), func(x membership.Member) bool {
		return x.Learner || x.Answer == nil || x.Answer.Metrics == nil
	})
	if x, ok := heard.connected(witnesses, m.ID); ok {
		return true, fail.New(fail.Failed,
			fmt.Errorf("%s does not answer here, but %s is connected with it: it is not dead", m.Spec, x),
			"find out why it cannot be reached from here (client port, firewall, certificates); "+
				"or replace it with a plan made with --force REASON")
	}
	if len(witnesses) == 0 && tell {
		j.say("no member's metrics can be read: its death is confirmed from this machine only")
	}
	return len(witnesses) > 0, nil
}

// keepsStopped reports whether this is a member's machine, and holds its etcd. A member that never started
// has no data on which it could come back. Settings can be copied to any machine, so the proof is the
// member's address, at which nothing listens.
func (j *job) keepsStopped(ctx context.Context, m membership.Spec) bool {
	l, err := j.here("")
	if err != nil || m.Name != "" && (!isMember(l.etcd, m) || !l.etcd.Held) || l.checkIdle(ctx, l.etcd) != nil {
		return false
	}
	return len(m.PeerURLs) > 0 && !slices.ContainsFunc(m.PeerURLs, func(u string) bool {
		return !isOwnAddress(u, j.basis) || checkPort(ctx, u) != nil
	})
}

// isOwnAddress reports whether the members of a cluster reach this machine at a URL. /etc/hosts can map a
// name to loopback, which every machine has: that counts only if all members are there.
func isOwnAddress(raw string, b membership.Basis) bool {
	u, err := url.Parse(raw)
	if err != nil {
		return false
	}
	ips, err := address.Resolve(u.Hostname(), address.Lookup)
	oneMachine := !slices.ContainsFunc(b.Members,
		func(m membership.Spec) bool { return !slices.ContainsFunc(m.PeerURLs, address.IsLoopback) })
	isForeign := func(ip string) bool {
		at := "//" + net.JoinHostPort(ip, "0")
		return !address.IsHere(at) || address.IsLoopback(at) && !oneMachine
	}
	return err == nil && len(ips) > 0 && !slices.ContainsFunc(ips, isForeign)
}

// traffic is how many bytes each witness had received from the watched member, at the last survey.
type traffic map[membership.ID]float64

// connected returns a witness that is connected with a member. etcd's gauge alone can count a connection
// that is long gone, as seen on a member of 3.4 that had joined with a snapshot. A living member also sends
// messages: it asks all for votes, or answers only the leader. Without the leader, the gauge has to do.
func (t traffic) connected(witnesses []membership.Member, with membership.ID) (membership.Spec, bool) {
	withLeader := slices.ContainsFunc(witnesses,
		func(x membership.Member) bool { return x.Answer.Leader == uint64(x.ID) })
	for _, x := range witnesses {
		before, asked := t[x.ID]
		t[x.ID] = x.Answer.Metrics.Received[uint64(with)]
		if x.Answer.Metrics.Peers[uint64(with)] && (!withLeader || asked && t[x.ID] > before) {
			return x.Spec, true
		}
	}
	return membership.Spec{}, false
}
