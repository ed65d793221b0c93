package plans

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// JoinOptions say how a machine joins a plan.
type JoinOptions struct {
	TakeOver bool
	// Code is the plan's, and CodeFile a file with it. Without either, the environment or a person has it.
	Code, CodeFile string
}

// Joined is a plan that this machine takes part in. All of it is authenticated.
type Joined struct {
	*Plans
	Plan   *plan.Plan
	State  *plan.State
	Runner *plan.Runner
	Kind   Kind
}

// Join reads a plan, and authenticates it with the code that this machine has received. Until then, no data
// from the store is trusted. Then the one of kinds that owns the plan prepares it.
func Join(ctx context.Context, s *session.Session, id string, o JoinOptions, kinds ...Kind) (*Joined, error) {
	given, err := givenCode(ctx, s, o) // a typo ends the command before it does anything
	if err != nil {
		return nil, err
	}
	all, err := Find(ctx, s)
	if err != nil {
		return nil, err
	}
	j := &Joined{Plans: all}
	if j.Plan, err = all.Store.Load(ctx, id); err != nil {
		return nil, explainMissing(s, err)
	}
	all.NoLock = all.Store.CheckLock(ctx)
	if all.NoLock != nil && len(j.Plan.Parties()) > 1 && j.Plan.MadeBy != session.Hostname() && !o.TakeOver {
		return nil, fail.Hint(all.NoLock, "type it on "+j.Plan.MadeBy+", which executes this plan alone")
	}
	if j.Runner, err = all.Store.Runner(ctx, j.Plan, nil); err != nil {
		return nil, err
	}
	if err := j.acceptCode(ctx, given, o.Code+o.CodeFile != ""); err != nil {
		return nil, err
	}
	if j.State, err = j.Runner.State(ctx, j.Plan); err != nil {
		return nil, err
	}
	j.Runner.TakeOver, j.Runner.Hook = o.TakeOver, s.PlanHook
	j.Kind = KindOf(j.Plan, kinds)
	return j, j.Kind.Prepare(ctx, j)
}

// givenCode returns the code that was passed to the command; nil if none was.
func givenCode(ctx context.Context, c *session.Session, o JoinOptions) (*plan.Code, error) {
	text := cmp.Or(o.Code, os.Getenv(session.CodeVariable))
	if o.CodeFile != "" {
		b, err := input.ReadArgument(ctx, o.CodeFile, c.Stdin, session.MaxCodeText)
		if err != nil {
			return nil, fail.New(fail.Usage, fmt.Errorf("read the plan code: %w", err),
				"--code-file FILE, or - for standard input")
		}
		text = string(b)
	} else if text == "" {
		return nil, nil
	}
	code, err := plan.ParseCode(text)
	return &code, err
}

// acceptCode gives the runner the plan's code, unless this machine has it already. Then a code in the
// environment may be that of another plan.
func (j *Joined) acceptCode(ctx context.Context, given *plan.Code, isNamed bool) error {
	_, err := j.Runner.Code(j.Plan.ID)
	if errors.Is(err, plan.ErrNoCode) {
		err = cmp.Or(j.Runner.RefuseUntagged(ctx, j.Plan.ID), err)
	}
	switch {
	case err != nil && !errors.Is(err, plan.ErrNoCode):
		return err
	case err == nil && !isNamed:
		return nil
	case given != nil:
		return j.Runner.Accept(ctx, j.Plan, *given)
	case !j.Interactive():
		return err
	}
	for range session.CodeTries {
		var text string
		text, err = session.Typed(ctx, j.Session, func() (string, error) {
			return term.Ask(j.Stdin, j.Stderr,
				fmt.Sprintf("Code of plan %s (printed where the plan was made):", j.Plan.ID))
		})
		if err != nil {
			return err
		}
		var code plan.Code
		if code, err = plan.ParseCode(text); err == nil {
			return j.Runner.Accept(ctx, j.Plan, code)
		}
		j.Note("%v", err)
	}
	return err
}

// InferEtcd chooses the etcd of a plan's cluster on a machine that has several.
func InferEtcd(s *session.Session, p *plan.Plan) (err error) {
	m := s.Machine()
	for i := 0; i < len(m.Etcds) && len(m.Etcds) > 1 && !s.IsSet(session.Etcd); i++ {
		if id, _ := m.Whose(&m.Etcds[i]); membership.ID(id.Cluster).String() == p.Cluster {
			s.Target = session.Target{Etcd: m.Etcds[i].Name, Cluster: s.ClusterName()}
			err = s.Reconfigure()
		}
	}
	return err
}

// CheckParties returns an error for a name that is not a party of the plan.
func (j *Joined) CheckParties(names []string) error {
	p := j.Plan
	for _, party := range names {
		if len(p.Of(party)) == 0 {
			return fail.New(fail.Usage, fmt.Errorf("plan %s has no party %q", p.ID, party),
				"its parties: "+strings.Join(p.Parties(), ", "))
		}
	}
	return nil
}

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
