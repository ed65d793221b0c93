package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

func memberAddCommand() *cli.Command {
	return &cli.Command{
		Name:      "add",
		Usage:     "add a member as a learner, and promote it once it has caught up",
		ArgsUsage: "NAME PEER_URL",
		Description: `Prints the plan with the state of the cluster after each step, and asks for confirmation. Then it prints the command for the new machine and
waits for it. Nothing is changed before that machine has been checked and a verified backup was taken. A learner that makes no progress is removed again.
If you press Ctrl-C before the new member has started, the addition is rolled back.

   steward member add m4 https://10.0.0.4:2380`,
		Flags: changeFlags(
			command.BoolFlag("voter", "add a voter at once: it counts for the quorum before it has any data"),
			noWaitFlag()),
		Action: changeMembers(host.Add, func(ctx context.Context, m *change) (plan.Plan, error) {
			return m.origin.Add(membership.Newcomer{
				Name: m.Args().Get(0), PeerURL: m.Args().Get(1), Voter: m.Bool("voter"),
			})
		}),
	}
}

func noWaitFlag() cli.Flag {
	return command.BoolFlag("no-wait", "leave the plan open for the new machine, and resume it later")
}
