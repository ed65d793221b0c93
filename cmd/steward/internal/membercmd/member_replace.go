package membercmd

import (
	"cmp"
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

type replaceOptions struct {
	changeOptions
	name, peerURL string
}

func replaceCommand(kit KitRestorer) *command.Spec {
	o := new(replaceOptions)
	o.kit = kit
	return &command.Spec{
		Name: "replace", Args: "MEMBER", Summary: "replace a dead member, at the same or at a new address",
		Help: `MEMBER is an ID, a name or a URL. The old member is removed, and the new one added as a
learner and promoted. On the new machine, this command does everything, and needs no store.`,
		Details: `Elsewhere, it prints a command for the new machine and waits for it. After an interruption,
the same command resumes. A member that still answers is replaced only with --force REASON. The new machine
then replaces its members of its other etcds too, unless --etcd or --endpoints selects one. An empty
machine is offered its node kit first.`,
		Examples: []string{
			"steward member replace m3",
			"steward member replace m3 --peer-url https://10.0.0.9:2380",
		},
		Flags: o.flags(append(o.kind.flags(),
			command.String(&o.peerURL, "peer-url", "peer `URL` of the new member (default: that of the old one)"),
			command.String(&o.name, "name", "`NAME` of the new member (default: that of the old one)"),
			o.noWaitFlag())...),
		Uses:    changeGroups | command.Opening,
		Infer:   true,
		Changes: command.ChangesSystem,
		Run: func(ctx context.Context, s *command.Session) error {
			return o.replace(ctx, s, s.Arg(0))
		},
	}
}

func (o *replaceOptions) replace(ctx context.Context, s *command.Session, who string) error {
	return o.changeMembers(ctx, s, request{
		kind: membership.KindReplace, op: host.Replace, member: who, peerURL: o.peerURL,
		draft: func(from membership.Origin) (plan.Plan, error) {
			return from.Replace(membership.Replacement{Who: who, Name: o.name, PeerURL: o.peerURL})
		},
		matches: func(b membership.Basis) bool {
			old := b.Removed()
			return b.Adds != nil && means(b, who, old.ID) && b.Adds.Name == cmp.Or(o.name, old.Name) &&
				address.Same(b.Adds.PeerURL, cmp.Or(o.peerURL, cmp.Or(old.PeerURLs...)))
		},
	})
}
