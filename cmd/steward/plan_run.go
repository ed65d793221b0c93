package main

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki/rollout"
	"etcd-steward/membership/upgrade"
	"etcd-steward/restore/cluster"
)

func planRunCommand() *cli.Command {
	return &cli.Command{
		Name:      "run",
		Usage:     "execute or resume this machine's part of a plan",
		ArgsUsage: "PLAN",
		Description: `Waits for the other hosts where the plan says so. After a crash, an error or a timeout, the same command resumes.

   steward plan run member-replace-0123456789abcdef --party m4`,
		Flags: append(partyFlags(), clientFlags()...),
		Action: command.Configured(func(ctx context.Context, s *command.Session) error {
			j, party, err := joinParty(ctx, s)
			if err != nil {
				return err
			}
			return j.execute(ctx, party)
		}),
	}
}

// execute runs a party of an open plan, and shows the plan's status.
func (j *joined) execute(ctx context.Context, party string) error {
	if j.plan.Kind == upgrade.Kind {
		return j.runUpgrade(ctx, party)
	}
	question := fmt.Sprintf("Execute %s of party %s on %s?",
		term.Counted(len(j.plan.Of(party)), "step", "steps"), party, j.store.Machine.Host)
	if err := j.confirmPart(ctx, party, question); err != nil {
		return err
	}
	if j.plan.Kind == cluster.Kind {
		return j.runRestore(ctx, j.runner, j.plan, party)
	}
	if rollout.Command(j.plan.Kind) != "" {
		return runRollout(ctx, j.plans, j.runner, j.plan, party)
	}
	return j.runPart(ctx, j.runner, j.plan, party)
}

// confirmPart asks before this machine claims a party.
func (j *joined) confirmPart(ctx context.Context, party, question string) error {
	p := j.plan
	if len(p.Of(party)) == 0 || j.store.Executes(j.state, party) {
		return nil
	}
	if err := j.Preview(func(page *term.Page) { planPage(page, p) }); err != nil {
		return err
	}
	return j.confirmPlan(ctx, question)
}

// runPart runs a party of an open plan, and shows the plan's status.
func (a *plans) runPart(ctx context.Context, r *plan.Runner, p *plan.Plan, party string) error {
	if err := r.Run(ctx, p, party); err != nil {
		return err
	}
	return a.showStatus(ctx, p.ID)
}

// invite prints the commands for other machines, with the code that they ask for. Nothing else prints the
// code.
func (a *plans) invite(r *plan.Runner, p *plan.Plan, commands []string) error {
	if len(commands) == 0 {
		return nil
	}
	code, err := r.Code(p.ID)
	if err != nil {
		return err
	}
	flags := "" // with which a machine without a configuration finds the same repository
	for _, f := range []struct{ flag, value string }{
		{"store", a.Config.Store},
		{"s3-endpoint", a.Config.S3.Endpoint},
		{"s3-region", a.Config.S3.Region},
		{"s3-ca-file", a.Config.S3.CAFile},
		{"cluster", a.ClusterName()},
	} {
		if f.value != "" {
			flags += " " + command.ShellLine([]string{"--" + f.flag, f.value})
		}
	}
	for _, command := range commands {
		a.Note("%s%s", command, flags)
	}
	a.Note("it asks for this code, which is shown only once: %s", code.Reveal())
	return nil
}
