package plans

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

// PhaseText returns the phase of a plan for people.
func PhaseText(p plan.Phase) string {
	if p == "" {
		return "never opened"
	}
	return string(p)
}

// ShowStatus is the answer of commands that change a plan.
func (a *Plans) ShowStatus(ctx context.Context, id string) error {
	st, err := a.Store.Status(ctx, id)
	if err != nil {
		return err
	}
	if a.Brief && st.Phase == plan.Done {
		return a.Answer(st, func(p *term.Page) { p.Line("done: %s", st.Title) })
	}
	return a.Answer(st, func(p *term.Page) { PrintStatus(p, st, time.Now()) })
}

// PrintStatus shows all parties of a plan. Ages are relative to now; if that is zero, there are none.
func PrintStatus(p *term.Page, s *plan.Status, now time.Time) {
	trust := session.NotAuthenticated
	if s.Authenticated {
		trust = "authenticated with the plan's code"
	} else if s.Problem != "" {
		trust = "NOT AUTHENTICATED: " + s.Problem
	}
	p.Fields(
		"plan", s.ID,
		"what", s.Title,
		"state", PhaseText(s.Phase),
		"rollback", rollbackText(s),
		"time left", estimateText(s, now),
		"late", strings.Join(s.Behind(), ", "),
		"trust", trust)
	if names := sharedSteps(s); names != nil {
		stepGrid(p, s, names, now)
		return
	}
	t := term.NewTable("party", "host", "step", "state", ">since", "~waits for")
	for _, party := range s.Parties {
		host := "-"
		if party.Machine.Host != "" {
			host = party.Machine.Host
		}
		for _, step := range party.Steps {
			t.Row(party.Party, host, step.Name, stepText(step), stepAge(step.StepState, now),
				strings.Join(step.Waits, ", "))
			t.Note(step.Name, step.Error)
		}
		t.Note(party.Party+" was not rolled back", party.Left)
		if !party.Stopped.IsZero() && !s.Finished {
			t.Note(fmt.Sprintf("%s stopped on %s at %s", party.Party, host, term.Time(party.Stopped)),
				party.Why)
		}
	}
	p.Line("")
	p.Table(t)
}

func estimateText(s *plan.Status, now time.Time) string {
	if s.SecondsLeft == 0 || now.IsZero() {
		return ""
	}
	return "about " + term.Age(time.Duration(s.SecondsLeft)*time.Second) + ", while all machines are at work"
}

func rollbackText(s *plan.Status) string {
	switch {
	case s.Phase == plan.RollingBack:
		return "in progress"
	case s.RollbackOver:
		return "no longer possible"
	case s.RollbackUntil != "":
		return "possible until step " + s.RollbackUntil + " begins"
	case s.Finished:
		return ""
	}
	return "possible until the plan is done"
}

func stepText(s plan.StepStatus) string {
	switch {
	case s.Mark == "" && s.Optional:
		return "optional"
	case s.Mark == "":
		return "-"
	case s.Mark == plan.Failed:
		return "FAILED"
	case s.Left:
		return "NOT UNDONE"
	case s.Mark == plan.Undoing && s.Error != "":
		return "UNDO FAILED"
	}
	return string(s.Mark)
}

// stepAge returns how long ago a step last changed.
func stepAge(s plan.StepState, now time.Time) string {
	at := s.Began
	for _, later := range []time.Time{s.Ended, s.Undo, s.Undone} {
		if !later.IsZero() {
			at = later
		}
	}
	if at.IsZero() || now.IsZero() {
		return ""
	}
	return term.Age(now.Sub(at))
}

// sharedSteps returns the steps that several parties do alike, and those between them, in their order; nil if
// no two parties do the same.
func sharedSteps(s *plan.Status) (names []string) {
	shared := false
	for _, party := range s.Parties {
		at := 0 // behind the last step that is known
		for _, step := range party.Steps {
			name := shortStep(step.Name, party.Party)
			if i := slices.Index(names, name); i >= 0 {
				at, shared = i+1, true
				continue
			}
			names = slices.Insert(names, at, name)
			at++
		}
	}
	if !shared {
		return nil
	}
	return names
}

// stepGrid shows the progress of parties that do the same, side by side.
func stepGrid(p *term.Page, s *plan.Status, names []string, now time.Time) {
	titles, hosts := []string{"step"}, []any{""}
	for _, party := range s.Parties {
		titles, hosts = append(titles, party.Party), append(hosts, party.Machine.Host)
	}
	t := term.NewTable(titles...)
	t.Row(hosts...)
	for _, name := range names {
		row := []any{name}
		for _, party := range s.Parties {
			cell := ""
			for _, step := range party.Steps {
				if shortStep(step.Name, party.Party) == name {
					cell = progressText(step, now)
					t.Note(step.Name, step.Error)
				}
			}
			row = append(row, cell)
		}
		t.Row(row...)
	}
	for _, party := range s.Parties {
		t.Note(party.Party+" waits for", waitsFor(party))
		t.Note(party.Party+" was not rolled back", party.Left)
		if !party.Stopped.IsZero() && !s.Finished {
			t.Note(fmt.Sprintf("%s stopped on %s at %s", party.Party, party.Machine.Host,
				term.Time(party.Stopped)), party.Why)
		}
	}
	p.Line("")
	p.Table(t)
}

// waitsFor returns what holds up a party's next step; "" if nothing does.
func waitsFor(party plan.PartyStatus) string {
	for _, step := range party.Steps {
		if step.Mark == "" {
			return strings.Join(step.Waits, ", ")
		}
	}
	return ""
}

// progressText returns how far a step is, and how long it has taken.
func progressText(s plan.StepStatus, now time.Time) string {
	switch {
	case s.Mark == plan.DoneOK:
		return "done " + term.Age(s.Ended.Sub(s.Began))
	case s.Mark == plan.Begun && !now.IsZero():
		return "begun " + term.Age(now.Sub(s.Began))
	}
	return stepText(s)
}

// PrintPlan shows a plan for the decision whether to execute it.
func PrintPlan(page *term.Page, p *plan.Plan, k Kind) { printSteps(page, p, k, false) }

// printSteps with brief lists only the steps that change the quorum or have no way back.
func printSteps(page *term.Page, p *plan.Plan, k Kind, brief bool) {
	// With the column of states, a terminal would need a second table that is mostly empty.
	isNarrow := page.Width > 0 && !page.Wide &&
		slices.ContainsFunc(p.Steps, func(s plan.Step) bool { return s.State != "" })
	rollback, final := "until the plan is done", false
	t := term.NewTable(">#", "party", "step", "~what", "after", "note", "~then")
	rows := rowsOf(p)
	for i, row := range rows {
		var after, notes []string
		s := row[0]
		for _, name := range s.After {
			if b, _ := p.Step(name); b.Party != s.Party && len(rows) == len(p.Steps) {
				after = append(after, name)
			}
		}
		if s.Final {
			if !final {
				name := shortStep(s.Name, s.Party)
				if i > 0 && rows[i-1][0].Action == s.Action { // not the first step of that name
					name = s.Name
				}
				rollback, final = "until step "+name+" begins", true
			}
			notes = append(notes, "no way back")
		}
		if s.Optional {
			notes = append(notes, "optional")
		}
		parties, name := partiesOf(p, row), shortStep(s.Name, s.Party)
		if isNarrow && s.State != "" {
			notes = append(notes, "then "+s.State)
		}
		switch {
		case brief && s.State == "" && !s.Final:
		case isNarrow:
			t.Row(i+1, parties, name, strings.Join(append([]string{s.Text}, notes...), "; "))
		default:
			t.Row(i+1, parties, name, s.Text, strings.Join(after, ", "), strings.Join(notes, ", "), s.State)
		}
	}
	page.Fields(
		"plan", p.ID,
		"what", p.Title,
		"cluster", p.Cluster,
		"made", fmt.Sprintf("%s on %s", term.Time(p.Made), p.MadeBy),
		"rollback", rollback)
	k.Describe(page, p)
	page.Warn(p.Warnings...)
	page.Line("")
	page.Table(t)
	if brief {
		page.Line("--dry-run lists all %d steps.", len(rows))
	}
}

// rowsOf returns the steps in their order. Those that several parties do alike share a row, and each row
// waits for the one before it.
func rowsOf(p *plan.Plan) (rows [][]plan.Step) {
	for _, s := range p.Order() {
		if last := len(rows) - 1; last >= 0 {
			if same := rows[last][0]; same.Action == s.Action && same.Text == s.Text {
				rows[last] = append(rows[last], s)
				continue
			}
		}
		rows = append(rows, []plan.Step{s})
	}
	return rows
}

func partiesOf(p *plan.Plan, row []plan.Step) string {
	if len(row) > 1 && len(row) == len(p.Parties()) {
		return "all"
	}
	var names []string
	for _, s := range row {
		names = append(names, s.Party)
	}
	return strings.Join(names, ", ")
}

// shortStep returns the name of a step without its party, which is in the name if others do the same.
func shortStep(name, party string) string { return strings.TrimSuffix(name, "-"+party) }
