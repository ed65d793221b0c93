package change

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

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
