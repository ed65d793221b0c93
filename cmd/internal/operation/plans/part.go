package plans

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

// Lost names the parties that a rollback does without, because their machines are permanently lost.
type Lost struct {
	Parties []string
	Reason  string
}

// Rollback undoes a party's part, and says what the others have to undo. The parts of lost machines are left.
// If none is lost, the further parties of this machine are undone with it.
func (j *Joined) Rollback(ctx context.Context, party string, lost Lost, further ...string) (err error) {
	p, r := j.Plan, j.Runner
	if j.State.Phase == plan.Open || len(lost.Parties) > 0 {
		if err := j.ConfirmPlan(ctx, fmt.Sprintf("Roll back plan %s (%s)?", p.ID, p.Title)); err != nil {
			return err
		}
	}
	var after *plan.State
	if len(lost.Parties) > 0 {
		after, err = r.RollbackWithout(ctx, p, party, lost.Parties, lost.Reason)
	} else {
		after, err = r.RollbackTogether(ctx, p, append([]string{party}, further...)...)
	}
	if err == nil {
		err = j.Kind.AfterRollback(ctx, j, after.Phase.Finished())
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
			j.Note("%s on %s has %s to undo: %s", other.Party, other.Machine.Host, term.Counted(undo, "step", "steps"),
				hint.F("{steward plan rollback %s --party %s}", p.ID, other.Party).Elsewhere())
		}
	}
	return j.ShowStatus(ctx, p.ID)
}

// CheckLost checks --without and --force before a person is asked.
func (j *Joined) CheckLost(lost Lost) error {
	switch {
	case len(lost.Parties) > 0 && lost.Reason == "":
		return fail.New(fail.Usage, errors.New("--without needs a reason"), "--force REASON")
	case len(lost.Parties) == 0 && lost.Reason != "":
		return fail.New(fail.Usage, errors.New("--force is only for --without"),
			"--without NAME, the party whose machine is permanently lost")
	}
	return j.CheckParties(lost.Parties)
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
	if err := j.Preview(func(page *term.Page) { PrintPlan(page, p, j.Kind) }); err != nil {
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

// Abridge gives the steps to announce instead of printing each, if the output is to be brief.
func (a *Plans) Abridge(r *plan.Runner, announce func(plan.Step)) {
	if a.Brief || a.Manner.IsBrief {
		r.Brief, r.NamesAbsent = announce, a.Brief || !a.Manner.IsTogether
	}
}

// RunPart runs a party of an open plan, and shows the plan's status.
func (a *Plans) RunPart(ctx context.Context, r *plan.Runner, p *plan.Plan, party string) error {
	if err := r.Run(ctx, p, party); err != nil {
		return err
	}
	return a.ShowStatus(ctx, p.ID)
}

// RunOperation is that of [Resume], and of a party that a person names.
var RunOperation = session.Operation{
	Command: "plan run", Args: "PLAN", Changes: session.ChangesSystem, ChecksCluster: true,
}

// Resume executes the party that this machine has in a plan of some kind.
func Resume(ctx context.Context, s *session.Session, id string, k Kind) error {
	j, err := Join(ctx, s, id, JoinOptions{}, k)
	if err != nil {
		return err
	}
	party, err := j.Kind.Party(j)
	if err != nil {
		return err
	}
	return j.Kind.Run(ctx, j, party)
}
