package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

func memberReplaceCommand() *cli.Command {
	return &cli.Command{
		Name:      "replace",
		Usage:     "replace a dead member, at the same or at a new address",
		ArgsUsage: "MEMBER",
		Description: `MEMBER is an ID, a name or a URL. The old member is removed; then the new one is added as a learner, and promoted once it has caught up.
It prints the plan with the state of the cluster after each step, and asks for confirmation. Then it prints the command for the new machine and
waits for it. A member that still answers is replaced only with --force REASON.

   steward member replace m3
   steward member replace m3 --peer-url https://10.0.0.9:2380`,
		Flags: changeFlags(
			command.TextFlag("peer-url", "peer `URL` of the new member (default: that of the old one)"),
			command.TextFlag("name", "`NAME` of the new member (default: that of the old one)"), noWaitFlag()),
		Action: changeMembers(host.Replace, func(ctx context.Context, m *change) (plan.Plan, error) {
			return m.origin.Replace(membership.Replacement{
				Who: m.Args().First(), Name: m.String("name"), PeerURL: m.String("peer-url"),
			})
		}),
	}
}
