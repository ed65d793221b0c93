package restorecmd

import (
	"context"
	"slices"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
)

type rollbackOptions struct {
	join    plancmd.JoinOptions
	lost    plancmd.Lost
	offline bool
}

func rollbackCommand() *command.Spec {
	o := new(rollbackOptions)
	return &command.Spec{
		Name: "rollback", Args: "[PLAN]", Summary: "undo this master's part of the restore",
		Help: `The old data, configuration and processes return. Type it on every master. It is refused once
an API server may have started on the restored cluster: then restore another moment.`,
		Examples: []string{"steward restore rollback"},
		Flags:    append(slices.Concat(o.join.Flags(), o.lost.Flags()), offlineFlag(&o.offline)),
		Uses:     command.Store | command.Etcd | command.Asking | command.State,
		Changes:  command.ChangesSystem, Infer: true, ChecksCluster: true,
		Run: o.run,
	}
}

func (o *rollbackOptions) run(ctx context.Context, s *command.Session) error {
	if o.offline {
		return o.runOffline(ctx, s)
	}
	j, party, err := newKind().joinRestore(ctx, s, o.join, backward)
	if err == nil {
		err = j.CheckLost(o.lost)
	}
	if err == nil {
		err = j.Rollback(ctx, party, o.lost)
	}
	return adviseOffline(s, backward, err)
}
