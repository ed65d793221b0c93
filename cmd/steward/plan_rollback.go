package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki/rollout"
	"etcd-steward/membership/upgrade"
)

func planRollbackCommand() *cli.Command {
	return &cli.Command{
		Name:      "rollback",
		Usage:     "stop a plan and undo this machine's part of it",
		ArgsUsage: "PLAN",
		Description: `No host begins another step of the plan. Repeat the command on each host: the plan is rolled back once all of them have undone their part.
It is refused (exit 4) after a step that cannot be undone has begun; ` + "`steward plan show`" + ` marks that step.
If a machine is permanently lost, name its party with --without: its steps are listed, and not undone.

   steward plan rollback member-replace-0123456789abcdef --party m4
   steward plan rollback member-add-0123456789abcdef --party operator --without m4 --force "m4 burned down"`,
		Flags:  slices.Concat(partyFlags(), withoutPartyFlags(), clientFlags()),
		Action: command.Configured(planRollback),
	}
}

func withoutPartyFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{
			Name:  "without",
			Usage: "do not undo the party `NAME`, whose machine is permanently lost",
		},
		command.TextFlag("force", "`REASON` for --without, which is recorded in the plan"),
	}
}

func planRollback(ctx context.Context, s *command.Session) error {
	j, party, err := joinParty(ctx, s)
	if err != nil {
		return err
	}
	lost := s.StringSlice("without")
	if err := j.checkLost(lost); err != nil {
		return err
	}
	if rollout.Command(j.plan.Kind) != "" {
		part, err := joinRolloutParty(ctx, s, j.runner, j.plan, party)
		if err != nil {
			return err
		}
		defer part.Close()
	}
	if j.plan.Kind == upgrade.Kind {
		part, err := j.joinUpgradeParty(party)
		if err != nil {
			return err
		}
		defer part.Close()
		party = part.Party()
	}
	return j.rollback(ctx, party, lost)
}

// rollback undoes a party's part, and says what the others have to undo. The parts of lost machines are left.
func (j *joined) rollback(ctx context.Context, party string, lost []string) (err error) {
	p, r := j.plan, j.runner
	if j.state.Phase == plan.Open || len(lost) > 0 {
		if err := j.confirmPlan(ctx, fmt.Sprintf("Roll back plan %s (%s)?", p.ID, p.Title)); err != nil {
			return err
		}
	}
	var after *plan.State
	if len(lost) > 0 {
		after, err = r.RollbackWithout(ctx, p, party, lost, j.String("force"))
	} else {
		after, err = r.Rollback(ctx, p, party)
	}
	if err == nil {
		err = forgetKeys(ctx, r, p, after.Phase.Finished())
	}
	if err != nil {
		return err
	}
	for _, other := range p.Status(after).Parties {
		undo := 0
		for _, step := range other.Steps {
			switch {
			case step.Left:
				j.Note("not undone on %s: %s (%s)", step.Host, step.Name, step.Text)
			case step.Mark != "" && step.Mark != plan.Undone:
				undo++
			}
		}
		if undo > 0 {
			j.Note("%s on %s has %s to undo: steward plan rollback %s --party %s", other.Party,
				other.Machine.Host, term.Counted(undo, "step", "steps"), p.ID, other.Party)
		}
	}
	return j.showStatus(ctx, p.ID)
}

// checkLost checks --without and --force before a person is asked.
func (j *joined) checkLost(lost []string) error {
	switch reason := j.String("force"); {
	case len(lost) > 0 && reason == "":
		return fail.New(fail.Usage, errors.New("--without needs a reason"), "--force REASON")
	case len(lost) == 0 && reason != "":
		return fail.New(fail.Usage, errors.New("--force is only for --without"),
			"--without NAME, the party whose machine is permanently lost")
	}
	return j.checkParties(lost)
}

// checkParties returns an error for a name that is not a party of the plan.
func (j *joined) checkParties(names []string) error {
	p := j.plan
	for _, party := range names {
		if len(p.Of(party)) == 0 {
			return fail.New(fail.Usage, fmt.Errorf("plan %s has no party %q", p.ID, party),
				"its parties: "+strings.Join(p.Parties(), ", "))
		}
	}
	return nil
}
