package main

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

func planRunCommand() *cli.Command {
	return &cli.Command{
		Name:      "run",
		Usage:     "execute or resume this machine's part of a plan",
		ArgsUsage: "PLAN",
		Description: `Waits for the other hosts where the plan says so. After a crash, an error or a timeout, the same command resumes.

   steward plan run member-replace-0123456789abcdef --party m4`,
		Flags: partyFlags(),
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
	question := fmt.Sprintf("Execute %s of party %s on %s?",
		term.Counted(len(j.plan.Of(party)), "step", "steps"), party, j.store.Machine.Host)
	if err := j.confirmPart(ctx, party, question); err != nil {
		return err
	}
	if j.plan.Kind == cluster.Kind {
		return j.runRestore(ctx, j.runner, j.plan, party)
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
