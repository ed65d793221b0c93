package plancmd

import (
	"context"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
)

type rollbackOptions struct {
	partyOptions
	lost plans.Lost
}

func rollbackCommand(kinds []plans.Kind) *command.Spec {
	o := &rollbackOptions{partyOptions: partyOptions{kinds: kinds}}
	return &command.Spec{
		Name: "rollback", Args: "PLAN", Summary: "stop a plan and undo this machine's part of it",
		Help: `No host begins another step of the plan. Repeat the command on each host: the plan is rolled
back once all of them have undone their part.`,
		Details: `It is refused (exit 4) after a step that cannot be undone has begun; "steward plan show"
marks that step. If a machine is permanently lost, name its party with --without: its steps are listed, and
not undone.`,
		Examples: []string{
			"steward plan rollback member-replace-0123456789abcdef --party m4",
			`steward plan rollback member-add-0123456789abcdef --party operator \
  --without m4 --force "m4 burned down"`,
		},
		Flags:   append(LostFlags(&o.lost), o.flags()...),
		Uses:    command.Store | command.Etcd | command.Asking | command.State,
		Changes: session.ChangesSystem, ChecksCluster: true,
		Run: o.run,
	}
}

func (o *rollbackOptions) run(ctx context.Context, s *command.Call) error {
	j, party, err := o.joinParty(ctx, s)
	if err != nil {
		return err
	}
	if err := j.CheckLost(o.lost); err != nil {
		return err
	}
	return j.Kind.Rollback(ctx, j, party, o.lost)
}

// LostFlags declares --without and --force.
func LostFlags(l *plans.Lost) []*command.Flag {
	return []*command.Flag{
		command.LooseList(&l.Parties, "without", "do not undo the party `NAME`, whose machine is permanently lost"),
		command.String(&l.Reason, "force", "`REASON` for --without, which is recorded in the plan"),
	}
}
