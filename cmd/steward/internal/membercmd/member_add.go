package membercmd

import (
	"context"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

type addOptions struct {
	changeOptions
	voter bool
}

func addCommand(kit KitRestorer) *command.Spec {
	o := new(addOptions)
	o.kit = kit
	return &command.Spec{
		Name: "add", Args: "NAME PEER_URL",
		Summary: "add a member as a learner, and promote it once it has caught up",
		Help: `On the new machine, this command does everything, and needs no store. Elsewhere, it prints a
command for the new machine and waits for it. After an interruption, the same command resumes.`,
		Details: `Nothing is changed before the machine has been checked and a verified backup was taken. A
learner that makes no progress is removed again. Ctrl-C on another machine than the new one rolls the
addition back, unless the new member has started. An empty machine is offered its node kit first.`,
		Examples: []string{"steward member add m4 https://10.0.0.4:2380 --endpoints https://m1:2379"},
		Flags: o.flags(append(o.kind.flags(),
			command.Bool(&o.voter, "voter", "add a voter at once: it counts for the quorum before it has any data"),
			o.noWaitFlag())...),
		Uses:    changeGroups | command.Opening,
		Infer:   true,
		Changes: command.ChangesSystem, Preserves: true,
		Run: func(ctx context.Context, s *command.Session) error {
			return o.addMember(ctx, s, s.Arg(0), s.Arg(1))
		},
	}
}

// Add is `steward member add` without flags of its own, for a restore that grows its cluster.
func Add(ctx context.Context, s *command.Session, name, peerURL string) error {
	return new(addOptions).addMember(ctx, s, name, peerURL)
}

func (o *addOptions) addMember(ctx context.Context, s *command.Session, name, peerURL string) error {
	return o.changeMembers(ctx, s, request{
		kind: membership.KindAdd, op: host.Add, member: name, peerURL: peerURL,
		draft: func(from membership.Origin) (plan.Plan, error) {
			return from.Add(membership.Newcomer{Name: name, PeerURL: peerURL, Voter: o.voter})
		},
		goal: goal{member: name, text: "is a voter at that URL already", holds: func(m membership.Member) bool {
			return m.Name == name && !m.Learner && address.In(m.PeerURLs, peerURL)
		}},
		matches: func(b membership.Basis) bool {
			return b.Adds != nil && b.Adds.Name == name && address.Same(b.Adds.PeerURL, peerURL) &&
				b.Adds.Voter == o.voter
		},
	})
}

// JoinHint returns the one command with which a machine adds itself to a restored cluster. It renames the
// data of the old cluster, if the machine has any.
func JoinHint(name, peerURL string, endpoints []string) hint.Text {
	return hint.F("{steward member add %s %s --set-aside --endpoints %s}", name, peerURL,
		strings.Join(endpoints, ",")).Elsewhere()
}
