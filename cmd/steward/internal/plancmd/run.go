package plancmd

import (
	"context"
	"fmt"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

func runCommand(kinds []Kind) *command.Spec {
	o := &partyOptions{kinds: kinds}
	return &command.Spec{
		Name: "run", Args: "PLAN", Summary: "execute or resume this machine's part of a plan",
		Help: `Waits for the other hosts where the plan says so. After a crash, an error or a timeout, the
same command resumes.`,
		Examples: []string{"steward plan run member-replace-0123456789abcdef --party m4"},
		Flags:    o.flags(),
		Uses:     command.Store | command.Etcd | command.Asking | command.State,
		Changes:  command.ChangesSystem, ChecksCluster: true,
		Run: func(ctx context.Context, s *command.Session) error {
			j, party, err := o.joinParty(ctx, s)
			if err != nil {
				return err
			}
			return j.kind.Run(ctx, j, party)
		},
	}
}

// ConfirmSteps is ConfirmPart with a question that suits every plan.
func (j *Joined) ConfirmSteps(ctx context.Context, party string) error {
	return j.ConfirmPart(ctx, party, fmt.Sprintf("Execute %s of party %s on %s?",
		term.Counted(len(j.Plan.Of(party)), "step", "steps"), party, j.Store.Machine.Host))
}

// ConfirmPart asks before this machine claims a party.
func (j *Joined) ConfirmPart(ctx context.Context, party, question string) error {
	p := j.Plan
	if len(p.Of(party)) == 0 || j.Store.Executes(j.State, party) {
		return nil
	}
	if err := j.Preview(func(page *term.Page) { PrintPlan(page, p, j.kind) }); err != nil {
		return err
	}
	return j.ConfirmPlan(ctx, question)
}

// ConfirmPlan is Confirm with a hint that shows the plan.
func (j *Joined) ConfirmPlan(ctx context.Context, question string) error {
	err := j.Confirm(ctx, question)
	if fail.ExitCode(err) == fail.Usage {
		return fail.Hint(err, hint.F("add --yes to proceed; to see the plan: {steward plan show %s}", j.Plan.ID))
	}
	return err
}

// Abridge gives the steps to announce instead of printing each, if this command or its parent is brief.
func (a *Plans) Abridge(r *plan.Runner, announce func(plan.Step)) {
	if a.Brief || a.Parent != nil && a.Parent.Brief {
		r.Brief, r.NamesAbsent = announce, a.Brief || !a.Parent.ResumesOthers
	}
}

// RunPart runs a party of an open plan, and shows the plan's status.
func (a *Plans) RunPart(ctx context.Context, r *plan.Runner, p *plan.Plan, party string) error {
	if err := r.Run(ctx, p, party); err != nil {
		return err
	}
	return a.ShowStatus(ctx, p.ID)
}
