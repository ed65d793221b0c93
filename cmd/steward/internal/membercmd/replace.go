package membercmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

type replaceOptions struct {
	changeOptions
	name, peerURL string
}

func replaceCommand() *command.Spec {
	o := new(replaceOptions)
	return &command.Spec{
		Name: "replace", Args: "MEMBER", Summary: "replace a dead member, at the same or at a new address",
		Help: `MEMBER is an ID, a name or a URL. The old member is removed; then the new one is added as a
learner, and promoted once it has caught up. A member that still answers is replaced only with --force
REASON.`,
		Details: `It prints the plan with the state of the cluster after each step, and asks for confirmation.
Then it prints the command for the new machine and waits for it.`,
		Examples: []string{
			"steward member replace m3",
			"steward member replace m3 --peer-url https://10.0.0.9:2380",
		},
		Flags: o.flags(
			command.String(&o.peerURL, "peer-url", "peer `URL` of the new member (default: that of the old one)"),
			command.String(&o.name, "name", "`NAME` of the new member (default: that of the old one)"),
			o.noWaitFlag()),
		Uses:    changeGroups,
		Changes: command.ChangesSystem,
		Run:     o.run,
	}
}

func (o *replaceOptions) run(ctx context.Context, s *command.Session) error {
	return o.changeMembers(ctx, s, host.Replace, func(from membership.Origin) (plan.Plan, error) {
		return from.Replace(membership.Replacement{Who: s.Arg(0), Name: o.name, PeerURL: o.peerURL})
	})
}
