package restorecmd

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
)

func statusCommand() *command.Spec {
	c := plancmd.StatusCommand()
	c.Summary = "show the progress of the restore on all masters"
	c.Help, c.Details = "The same as `steward plan status`.", ""
	c.Examples = []string{"steward restore status --watch"}
	c.Infer = true
	show := c.Run
	c.Run = func(ctx context.Context, s *command.Session) error {
		if err := followPlan(ctx, s); err != nil {
			return err
		}
		return show(ctx, s)
	}
	return c
}
