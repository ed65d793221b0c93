// Package plancmd has the commands of `steward plan`, and the flags with which others make or join a plan.
package plancmd

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

// Command returns `steward plan`, for plans of these kinds.
func Command(kinds ...plans.Kind) *command.Spec {
	return &command.Spec{
		Name: "plan", Summary: "list, resume and roll back multi-host plans",
		Commands: []*command.Spec{
			listCommand(), showCommand(kinds), StatusCommand(), codeCommand(),
			runCommand(kinds), rollbackCommand(kinds), closeCommand(kinds),
		},
	}
}

// ForceFlag declares --force for a command that makes a plan.
func ForceFlag(reason *string) *command.Flag {
	return command.String(reason, "force", "override soft preconditions, recording `REASON`")
}

func codeCommand() *command.Spec {
	return &command.Spec{
		Name: "code", Args: "[PLAN]", Summary: "print the code that the other machines of a plan ask for",
		Help: `Run it on the machine that made the plan, also while that command still waits. Without PLAN,
it takes the open plan, and exits with 3 if there is none yet. Keep the code secret until the plan is finished.`,
		Examples: []string{"steward plan code", "steward plan code -o json"},
		Uses:     command.Store | command.State,
		Run: func(ctx context.Context, s *command.Call) error {
			a, err := plans.FindCode(ctx, s.Session, s.Arg(0))
			if err != nil {
				return err
			}
			return s.Answer(a, func(page *term.Page) { page.Line("%s", a.Code) })
		},
	}
}

func listCommand() *command.Spec {
	return &command.Spec{
		Name: "list", Aliases: []string{"ls"}, Summary: "list all plans, the open one first",
		Help: `STATE is open, done, rolling back, rolled back or abandoned. "never opened" marks a plan that
was stored while another one was open. DONE counts steps.`,
		Examples: []string{"steward plan list"},
		Uses:     command.Store | command.State,
		Run:      runList,
	}
}

// listedPlan is a row of `plan list`.
type listedPlan struct {
	ID      string     `json:"id"`
	Phase   plan.Phase `json:"phase"`
	Title   string     `json:"title"`
	Made    time.Time  `json:"made,omitzero"`
	MadeBy  string     `json:"made_by,omitempty"`
	Done    int        `json:"done"`
	Steps   int        `json:"steps"`
	Problem string     `json:"problem,omitempty"`
}

func runList(ctx context.Context, s *command.Call) error {
	all, err := plans.Find(ctx, s.Session)
	if err != nil {
		return err
	}
	stored, err := all.Store.List(ctx)
	if err != nil {
		return err
	}
	rows := []listedPlan{}
	for _, l := range stored {
		row := listedPlan{ID: l.ID, Title: l.Title, Made: l.Made, MadeBy: l.MadeBy, Steps: len(l.Steps)}
		if l.State != nil {
			row.Phase = l.State.Phase
			for _, st := range l.State.Steps {
				if st.Mark == plan.DoneOK {
					row.Done++
				}
			}
		}
		if l.Problem != nil {
			row.Problem = l.Problem.Error()
		}
		rows = append(rows, row)
	}
	if len(rows) == 0 {
		s.Note("no plans in %s", all.Store)
	}
	return s.Answer(rows, func(p *term.Page) {
		if len(rows) == 0 {
			return
		}
		t := term.NewTable("id", "state", ">done", "+made", "+by", "~what")
		for _, r := range rows {
			state := plans.PhaseText(r.Phase)
			if r.Problem != "" {
				state = "UNREADABLE"
			}
			t.Row(r.ID, state, fmt.Sprintf("%d/%d", r.Done, r.Steps), term.Time(r.Made), r.MadeBy, r.Title)
			t.Note(r.ID, r.Problem)
		}
		p.Table(t)
		p.Line("")
		p.Line(session.NotAuthenticated)
	})
}

func showCommand(kinds []plans.Kind) *command.Spec {
	return &command.Spec{
		Name: "show", Args: "PLAN", Summary: "show the steps of a plan and the state after each of them",
		Help: `Lists the steps in the order in which they are executed. AFTER names the steps of other parties
that come first. NOTE marks steps that cannot be rolled back once they have begun, and optional ones. -o json
prints the plan itself.`,
		Examples: []string{"steward plan show member-replace-0123456789abcdef"},
		Uses:     command.Store | command.State,
		Run:      func(ctx context.Context, s *command.Call) error { return runShow(ctx, s, kinds) },
	}
}

func runShow(ctx context.Context, s *command.Call, kinds []plans.Kind) error {
	all, err := plans.Find(ctx, s.Session)
	if err != nil {
		return err
	}
	p, err := all.Store.Load(ctx, s.Arg(0))
	if err != nil {
		return err
	}
	return s.Answer(p, func(page *term.Page) {
		plans.PrintPlan(page, p, plans.KindOf(p, kinds))
		page.Line("")
		page.Line(session.NotAuthenticated)
	})
}

type closeOptions struct {
	kinds  []plans.Kind
	reason string
}

func closeCommand(kinds []plans.Kind) *command.Spec {
	o := &closeOptions{kinds: kinds}
	return &command.Spec{
		Name: "close", Args: "PLAN", Summary: "abandon an unfinished plan without undoing it",
		Usage: "steward plan close PLAN --force REASON [flags]",
		Help: `Steps that have begun are not undone; "steward plan status PLAN" still shows them, with the
reason. No host begins or undoes another step, and a new plan can be made. To undo a plan, use rollback
instead.`,
		Examples: []string{`steward plan close member-replace-0123456789abcdef \
  --force "m4 burned down; m2 was cleaned up by hand"`},
		Flags:   []*command.Flag{command.String(&o.reason, "force", "`REASON`, which is recorded in the plan")},
		Uses:    command.Store | command.State,
		Changes: session.ChangesSystem,
		Run:     o.run,
	}
}

func (o *closeOptions) run(ctx context.Context, s *command.Call) error {
	id := s.Arg(0)
	if o.reason == "" {
		return fail.New(fail.Usage, fmt.Errorf("abandoning plan %s needs a reason", id),
			hint.F("--force REASON; or undo it: {steward plan rollback %s}", id))
	}
	all, err := plans.Find(ctx, s.Session)
	if err != nil {
		return err
	}
	if err := all.Store.Close(ctx, id, o.reason); err != nil {
		return err
	}
	s.Note("plan %s is abandoned", id)
	if p, err := all.Store.Load(ctx, id); err == nil {
		if err := plans.KindOf(p, o.kinds).AfterClose(ctx, all, p); err != nil {
			return err
		}
	}
	if st, err := all.Store.Status(ctx, id); err == nil {
		for _, step := range st.Underway() {
			s.Warn("step %s has begun on %s and has not ended: make sure that it is not running any more before you make another plan",
				step.Name, step.Host)
		}
	}
	return nil
}
