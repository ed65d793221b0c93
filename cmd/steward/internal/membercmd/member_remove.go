package membercmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

func removeCommand() *command.Spec {
	o := new(changeOptions)
	return &command.Spec{
		Name: "remove", Aliases: []string{"rm"}, Args: "MEMBER", Summary: "remove a member",
		Help: `MEMBER is a hexadecimal ID, a name or a URL. If it is the leader, the leadership is moved
first. On the member's machine, etcd is stopped and kept from starting, and its data is renamed. That happens
at once on this machine; for another one, it says what is left to do. A member in a pod keeps its data, and stays
out while that pod lives.`,
		Examples: []string{
			"steward member remove m3",
			`steward member remove 8e9e05c52164694d --force "m3 is sold"`,
		},
		Flags:   o.flags(),
		Uses:    changeGroups,
		Infer:   true,
		Changes: command.ChangesSystem,
		Run: func(ctx context.Context, s *command.Session) error {
			return o.changeMembers(ctx, s, request{
				kind: membership.KindRemove, op: host.Remove,
				draft: func(from membership.Origin) (plan.Plan, error) {
					return from.Remove(s.Arg(0))
				},
				matches: func(b membership.Basis) bool { return means(b, s.Arg(0), b.Removes) },
			})
		},
	}
}
