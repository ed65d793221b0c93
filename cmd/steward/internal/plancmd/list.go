package plancmd

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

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
