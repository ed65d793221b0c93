package main

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/cluster"
)

func planCloseCommand() *cli.Command {
	return &cli.Command{
		Name:      "close",
		Usage:     "abandon an unfinished plan without undoing it",
		UsageText: "steward plan close PLAN --force REASON [flags]",
		ArgsUsage: "PLAN",
		Description: `Steps that have begun are not undone; ` + "`steward plan status PLAN`" + ` still shows them, with the reason. No host begins or undoes
another step, and a new plan can be made. To undo a plan, use rollback instead.

   steward plan close member-replace-0123456789abcdef --force "m4 burned down; m2 was cleaned up by hand"`,
		Flags:  []cli.Flag{command.TextFlag("force", "`REASON`, which is recorded in the plan")},
		Action: command.Configured(planClose),
	}
}

func planClose(ctx context.Context, s *command.Session) error {
	id, reason := s.Args().First(), s.String("force")
	if reason == "" {
		return fail.New(fail.Usage, fmt.Errorf("abandoning plan %s needs a reason", id),
			"--force REASON; or undo it: steward plan rollback "+id)
	}
	all, err := openPlans(ctx, s)
	if err != nil {
		return err
	}
	if err := all.store.Close(ctx, id, reason); err != nil {
		return err
	}
	s.Note("plan %s is abandoned", id)
	if p, err := all.store.Load(ctx, id); err == nil && p.Kind == cluster.Kind {
		s.Note("masters that it has stopped stay stopped; to start etcd and the control plane there by " +
			"hand: docs/reference/hosts.md")
		if r, err := all.store.Runner(ctx, p, nil); err != nil {
			return err
		} else if err := forgetKeys(ctx, r, p, true); err != nil {
			return err
		}
	}
	if st, err := all.store.Status(ctx, id); err == nil {
		for _, step := range st.Underway() {
			s.Note(
				"warning: step %s has begun on %s and has not ended: "+
					"make sure that it is not running any more before you make another plan",
				step.Name, step.Host)
		}
	}
	return nil
}
