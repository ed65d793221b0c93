package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/operate"
)

func memberJoinCommand() *cli.Command {
	return &cli.Command{
		Name:      "join",
		Usage:     "on the new machine: become the member that a plan adds",
		ArgsUsage: "PLAN",
		Description: `Checks this machine (data directory, ports, certificates, clock, disk) and waits until it has been added. Then it configures etcd where this machine's
etcd reads its settings (unit, environment file, YAML or static pod), keeps a copy of the old file, starts etcd and waits until it serves.
After an error, a reboot or Ctrl-C, the same command resumes.

   steward member join member-add-0123456789abcdef --store s3://backups/prod`,
		Flags: append(partyFlags()[1:],
			command.BoolFlag("set-aside",
				"rename a data directory that is neither empty nor that of the removed member"),
			command.TextFlag("image",
				"`IMAGE` of etcd, on a kubelet's machine without etcd's manifest (default: as on the machine "+
					"where the plan was made)")),
		Action: command.Configured(memberJoin),
	}
}

func memberJoin(ctx context.Context, s *command.Session) error {
	j, err := joinPlan(ctx, s, s.Args().First())
	if err != nil {
		return err
	}
	p := j.plan
	if p.Kind != membership.KindAdd && p.Kind != membership.KindReplace {
		return fail.New(fail.Usage, fmt.Errorf("plan %s adds no member: it is to %s", p.ID, p.Title),
			"steward plan list")
	}
	b, err := membership.BasisOf(*p)
	if err != nil {
		return err
	}
	if b.Adds == nil {
		return fail.New(fail.Usage, fmt.Errorf("plan %s names no new member", p.ID), "make a new plan")
	}
	// This machine must not claim another one's party.
	if err := address.CheckHere(b.Adds.PeerURL); err != nil {
		return err
	}
	if err := j.execute(ctx, b.Adds.Name); err != nil {
		return j.offerRollback(ctx, b.Adds.Name, err)
	}
	s.Note("the operator's machine promotes it once it has caught up: steward plan status %s", p.ID)
	noteDaemonTask(ctx, s, false)
	return nil
}

// offerRollback offers to undo this machine's part if the plan is being rolled back elsewhere. --yes was not
// meant for that question.
func (j *joined) offerRollback(ctx context.Context, party string, cause error) error {
	if ctx.Err() != nil || !operate.RollsBack(ctx, j.runner, j.plan, party) {
		return cause
	}
	typed := fmt.Sprintf("steward plan rollback %s --party %s", j.plan.ID, party)
	if !j.Interactive() {
		return fail.Hint(cause, typed)
	}
	j.Note("%v", cause)
	ok, err := command.Typed(ctx, j.Call, func() (bool, error) {
		return term.Confirm(j.Stdin, j.Stderr,
			"The plan is being rolled back. Undo the changes to this machine?")
	})
	if err != nil || !ok {
		return fail.Hint(errors.Join(cause, err), typed)
	}
	if _, err := j.runner.Rollback(ctx, j.plan, party); err != nil {
		return err
	}
	return fail.Hint(cause, "the changes to this machine were undone")
}
