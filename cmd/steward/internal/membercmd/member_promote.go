package membercmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

func promoteCommand() *command.Spec {
	o := new(changeOptions)
	return &command.Spec{
		Name: "promote", Args: "MEMBER", Summary: "promote a learner to a voter once it has caught up",
		Help: `Waits until the learner has caught up with the leader completely, which is stricter than etcd's
own rule. Then it promotes the learner and compares the data of all members.`,
		Examples: []string{"steward member promote m4"},
		Flags:    o.flags(),
		Uses:     changeGroups,
		Infer:    true,
		Changes:  command.ChangesSystem, Preserves: true,
		Run: func(ctx context.Context, s *command.Session) error {
			return o.changeMembers(ctx, s, request{
				kind: membership.KindPromote, op: host.Other,
				draft: func(from membership.Origin) (plan.Plan, error) {
					return from.Promote(s.Arg(0))
				},
				goal: goal{member: s.Arg(0), text: "is a voter already", holds: func(m membership.Member) bool {
					return !m.Learner
				}},
				matches: func(b membership.Basis) bool { return means(b, s.Arg(0), b.Promotes) },
			})
		},
	}
}
