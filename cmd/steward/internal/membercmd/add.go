package membercmd

import (
	"context"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

type addOptions struct {
	changeOptions
	voter bool
}

func addCommand() *command.Spec {
	o := new(addOptions)
	return &command.Spec{
		Name: "add", Args: "NAME PEER_URL",
		Summary: "add a member as a learner, and promote it once it has caught up",
		Help: `Prints the plan with the state of the cluster after each step, and asks for confirmation. Then
it prints the command for the new machine and waits for it.`,
		Details: `Nothing is changed before that machine has been checked and a verified backup was taken. A
learner that makes no progress is removed again. If you press Ctrl-C before the new member has started, the
addition is rolled back.`,
		Examples: []string{"steward member add m4 https://10.0.0.4:2380"},
		Flags: o.flags(
			command.Bool(&o.voter, "voter", "add a voter at once: it counts for the quorum before it has any data"),
			o.noWaitFlag()),
		Uses:    changeGroups,
		Changes: command.ChangesSystem,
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
	return o.changeMembers(ctx, s, host.Add, func(from membership.Origin) (plan.Plan, error) {
		return from.Add(membership.Newcomer{Name: name, PeerURL: peerURL, Voter: o.voter})
	})
}

// JoinHint returns the one command with which a machine adds itself to a restored cluster. It renames the
// data of the old cluster, if the machine has any.
func JoinHint(name, peerURL string, endpoints []string) hint.Text {
	return hint.F("{steward member add %s %s --set-aside --endpoints %s}", name, peerURL,
		strings.Join(endpoints, ",")).Elsewhere()
}
