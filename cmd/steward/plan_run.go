package main

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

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
		Action: configured(func(ctx context.Context, s *session) error {
			j, party, err := s.joinParty(ctx)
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
	if err := j.preview(func(page *term.Page) { planPage(page, p) }); err != nil {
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
		{"store", a.cfg.Store},
		{"s3-endpoint", a.cfg.S3.Endpoint},
		{"s3-region", a.cfg.S3.Region},
		{"s3-ca-file", a.cfg.S3.CAFile},
		{"cluster", a.clusterName()},
	} {
		if f.value != "" {
			flags += " " + shellLine([]string{"--" + f.flag, f.value})
		}
	}
	for _, command := range commands {
		a.note("%s%s", command, flags)
	}
	a.note("it asks for this code, which is shown only once: %s", code.Reveal())
	return nil
}
