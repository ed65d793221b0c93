package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/internal/backup/planstore"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

// This file connects the restore commands that have no Spec yet to plancmd.

type restoreKind struct{ plancmd.Base }

func (restoreKind) Owns(name string) bool                  { return name == cluster.Kind }
func (restoreKind) Describe(page *term.Page, p *plan.Plan) { printOfferedKits(page, p) }
func (restoreKind) Prepare(ctx context.Context, j *plancmd.Joined) (err error) {
	j.Runner.Actions, err = oldJoined(j).restoreActions(ctx)
	return err
}
func (restoreKind) Run(ctx context.Context, j *plancmd.Joined, party string) error {
	if err := j.ConfirmSteps(ctx, party); err != nil {
		return err
	}
	return oldJoined(j).runRestore(ctx, j.Runner, j.Plan, party)
}
func (restoreKind) AfterRollback(ctx context.Context, j *plancmd.Joined, finished bool) error {
	return forgetKeys(ctx, j.Runner, j.Plan, finished)
}
func (restoreKind) AfterClose(ctx context.Context, all *plancmd.Plans, p *plan.Plan) error {
	all.Note("masters that it has stopped stay stopped; to start etcd and the control plane there by hand: docs/reference/hosts.md")
	r, err := all.Store.Runner(ctx, p, nil)
	if err != nil {
		return err
	}
	return forgetKeys(ctx, r, p, true)
}

// partyFlags are those of every command that executes a part of a plan.
func partyFlags() []cli.Flag {
	return []cli.Flag{
		command.TextFlag("party", "run as party `NAME` (default: inferred if unambiguous)"),
		command.BoolFlag("take-over", "take the party over from a machine that is permanently lost"),
		command.TextFlag("code-file", "`FILE` with the plan's code, - for standard input (default: asked once) [$"+
			command.CodeVariable+"]"),
		command.StateFlag(),
	}
}

// plans are the plans of the cluster, in its repository.
type plans struct {
	*command.Session
	store *planstore.Store
}

func openPlans(ctx context.Context, s *command.Session) (*plans, error) {
	r, err := s.Repository(ctx)
	if err != nil {
		return nil, err
	}
	return &plans{s, planstore.Open(r, s.StateDir(), s.Note)}, nil
}

// joined is a plan that this machine takes part in. All of it is authenticated.
type joined struct {
	*plans
	plan   *plan.Plan
	state  *plan.State
	runner *plan.Runner
	of     *plancmd.Joined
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

func oldJoined(j *plancmd.Joined) *joined {
	return &joined{&plans{j.Session, j.Store}, j.Plan, j.State, j.Runner, j}
}
func joinPlan(ctx context.Context, s *command.Session, id string) (*joined, error) {
	j, err := plancmd.Join(ctx, s, id, plancmd.JoinOptions{TakeOver: s.Bool("take-over"), CodeFile: s.String("code-file")}, restoreKind{})
	if err != nil {
		return nil, err
	}
	return oldJoined(j), nil
}
func planPage(page *term.Page, p *plan.Plan) { plancmd.PrintPlan(page, p, restoreKind{}) }
func phaseText(p plan.Phase) string          { return plancmd.PhaseText(p) }
func (a *plans) runPart(ctx context.Context, r *plan.Runner, p *plan.Plan, party string) error {
	return (&plancmd.Plans{Session: a.Session, Store: a.store}).RunPart(ctx, r, p, party)
}
func (j *joined) showStatus(ctx context.Context, id string) error { return j.of.ShowStatus(ctx, id) }
func (j *joined) confirmPart(ctx context.Context, party, question string) error {
	return j.of.ConfirmPart(ctx, party, question)
}
func (j *joined) checkParties(names []string) error {
	return (&plancmd.Joined{Plan: j.plan}).CheckParties(names)
}
func (j *joined) checkLost(lost []string) error {
	return j.of.CheckLost(plancmd.Lost{Parties: lost, Reason: j.String("force")})
}
func (j *joined) rollback(ctx context.Context, party string, lost []string) error {
	return j.of.Rollback(ctx, party, plancmd.Lost{Parties: lost, Reason: j.String("force")})
}
func planStatusCommand() *cli.Command {
	return &cli.Command{Name: "status", ArgsUsage: "[PLAN]", Flags: []cli.Flag{command.BoolFlag("watch", "refresh until the plan is finished", "w")}}
}
func planStatus(ctx context.Context, s *command.Session) error {
	spec := plancmd.StatusCommand()
	*command.Variables(spec.Flags)[0].(*bool) = s.Bool("watch")
	return spec.Run(ctx, s)
}
