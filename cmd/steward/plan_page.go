package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

// planPage shows a plan for the decision whether to execute it.
func planPage(page *term.Page, p *plan.Plan) {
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
		t.Row(i+1, partiesOf(p, row), shortStep(s.Name, s.Party), s.Text, strings.Join(after, ", "),
			strings.Join(notes, ", "), s.State)
	}
	page.Fields(
		"plan", p.ID,
		"what", p.Title,
		"cluster", p.Cluster,
		"made", fmt.Sprintf("%s on %s", term.Time(p.Made), p.MadeBy),
		"rollback", rollback)
	printOfferedKits(page, p)
	for _, warning := range p.Warnings {
		page.Line("warning: %s", warning)
	}
	page.Line("")
	page.Table(t)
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
