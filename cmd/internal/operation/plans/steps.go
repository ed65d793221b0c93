package plans

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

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
