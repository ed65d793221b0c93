package kubecmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube/apply"
)

const (
	// applyMargin is the width of the column of actions, and applyWidth that of the rest of a line.
	applyMargin, applyWidth = 11, 67
	// applyFields is how many differences of one object are shown without -o wide.
	applyFields = 20
)

// printItems prints the plan or its outcome. After a question, it repeats only the items that have news.
func (r *applyRun) printItems() error {
	if r.call.JSON() {
		return nil
	}
	return r.call.PrintTo(r.call.Stdout, func(p *term.Page) {
		first := len(r.shown) == 0
		r.writeWarnings(p)
		routine := map[string]int{}
		for _, it := range slices.Concat(r.With(apply.Created, apply.Changed, apply.Unchanged, apply.Pending),
			r.With(apply.LeftOut), r.With(apply.Conflict, apply.Blocked, apply.Failed)) {
			state := stateOf(it)
			switch {
			case r.shown[it] == state:
			case it.Routine && !p.Wide:
				routine[it.Object.Resource]++
			default:
				applyItemRows(p, it)
			}
			r.shown[it] = state
		}
		var counts []string
		for _, name := range slices.Sorted(maps.Keys(routine)) {
			counts = append(counts, fmt.Sprintf("%s (%d)", name, routine[name]))
		}
		if len(counts) > 0 {
			applyRow(p, "left out", strings.Join(counts, ", "), "made by controllers; -o wide lists them")
		}
		if first {
			for _, ref := range r.StillDeleted {
				applyRow(p, "not back", shortRef(ref).String())
			}
		}
		p.Line("")
		r.writeSummary(p)
	})
}

// writeWarnings writes those that have not been shown.
func (r *applyRun) writeWarnings(p *term.Page) {
	for _, w := range p.NewWarnings(r.Warnings...) {
		text, advice, _ := strings.Cut(w, "\n")
		applyRow(p, "warning", text)
		applyDetail(p, "", advice)
	}
}

func stateOf(it *apply.Item) string { return fmt.Sprint(it.Action, len(it.Notes), isDifferent(it)) }

// applyRow writes a label, a subject, and details below it.
func applyRow(p *term.Page, label, subject string, details ...string) {
	for _, line := range term.Wrap(subject, applyWidth) {
		p.Line("%-*s%s", applyMargin, label, line)
		label = ""
	}
	for _, detail := range details {
		for _, line := range term.Wrap(detail, applyWidth) {
			applyDetail(p, "", line)
		}
	}
}

// applyDetail writes a value or a command, which must stay on one line.
func applyDetail(p *term.Page, prefix, text string) {
	if text != "" {
		p.Line("%*s  %s%s", applyMargin, "", prefix, text)
	}
}

func applyLabel(a apply.Action) string { return strings.ReplaceAll(string(a), "-", " ") }

func isDifferent(it *apply.Item) bool {
	return it.Outcome == apply.Replaced || it.Outcome == apply.Differs
}

func applyItemRows(p *term.Page, it *apply.Item) {
	label := applyLabel(it.Action)
	if isDifferent(it) {
		label = string(it.Outcome)
	}
	applyRow(p, label, it.Object.String(), append([]string{it.Reason}, it.Notes...)...)
	if it.Outcome == apply.Awaited {
		applyDetail(p, "", "its controller should create it again")
	}
	for i, f := range it.Fields {
		switch {
		case p.Wide:
			applyDetail(p, "", f.Full())
		case i < applyFields:
			applyDetail(p, "", f.String())
		case i == applyFields:
			applyDetail(p, "", fmt.Sprintf("and %d more; -o wide shows all", len(it.Fields)-i))
		}
	}
	for i, step := range it.Steps {
		applyDetail(p, fmt.Sprintf("%d. ", i+1), step.String())
	}
	if it.Action == apply.LeftOut && !isDifferent(it) {
		applyDetail(p, "if needed: ", it.Next.String())
	} else {
		applyDetail(p, "next: ", it.Next.String())
	}
}

func (r *applyRun) writeSummary(p *term.Page) {
	var counts []string
	replaced, differing := len(r.WithOutcome(apply.Replaced)), len(r.WithOutcome(apply.Differs))
	for _, a := range []apply.Action{
		apply.Created, apply.Changed, apply.Unchanged, apply.LeftOut, apply.Conflict, apply.Blocked,
		apply.Failed, apply.Pending,
	} {
		n := len(r.With(a))
		if a == apply.LeftOut {
			n -= replaced + differing
		}
		if n > 0 && a == apply.Conflict {
			counts = append(counts, term.Counted(n, "conflict", "conflicts"))
		} else if n > 0 {
			counts = append(counts, term.Count(int64(n))+" "+applyLabel(a))
		}
	}
	if replaced > 0 {
		counts = append(counts, term.Count(int64(replaced))+" replaced")
	}
	if differing > 0 {
		counts = append(counts, term.Counted(differing, "differs", "differ"))
	}
	if n := len(r.StillDeleted); n > 0 {
		counts = append(counts, term.Count(int64(n))+" not back")
	}
	if !r.DryRun {
		p.Line("%s", strings.Join(counts, ", "))
		return
	}
	p.Line("dry run: %s", strings.Join(counts, ", "))
	later := slices.DeleteFunc(r.With(apply.Created), func(it *apply.Item) bool { return !it.Unvalidated })
	if len(later) > 0 {
		p.Line("%s not validated by the server: a namespace, CRD or other",
			term.Counted(len(later), "object was", "objects were"))
		p.Line("prerequisite does not exist yet")
	}
	if r.Query.Name == "" && len(r.With(apply.Unchanged, apply.Conflict)) > 0 {
		p.Line("objects that were created after the restore point stay")
	}
	if r.Query.Name != "" && len(r.Items) == 1 && r.Items[0].Object.Is("", "namespaces") {
		p.Line("this is only the Namespace object; -n %s selects its contents", term.ShellWord(r.Query.Name))
	}
}

// printConvergence ends a run. Without waiting, it has only what the last comparison has found.
func (r *applyRun) printConvergence(total int) error {
	if r.call.JSON() {
		return nil
	}
	return r.call.PrintTo(r.call.Stdout, func(p *term.Page) {
		r.writeNews(p)
		for _, f := range r.Findings {
			applyRow(p, string(f.State), f.Object.String(),
				append([]string{string(f.Component) + ": " + f.Message}, f.Evidence...)...)
			applyDetail(p, "next: ", f.Next.String())
		}
		unchecked, rest := len(r.WithOutcome(apply.NotChecked)), ""
		if unchecked > 0 {
			rest = ", " + term.Count(int64(unchecked)) + " not checked"
		}
		if r.Converged != nil {
			p.Line("%s of %s converged%s", term.Count(int64(total-len(r.Findings)-unchecked)),
				term.Counted(total, "object", "objects"), rest)
		}
		r.writeDifferences(p)
	})
}

// writeNews writes what has become of the items since they were shown.
func (r *applyRun) writeNews(p *term.Page) {
	for _, it := range r.Items {
		switch {
		case it.Outcome == apply.Recreated:
			applyRow(p, "recreated", it.Object.String(), it.Notes...)
		case it.Outcome == apply.NotChecked:
			applyRow(p, "note", it.Object.String(),
				append([]string{"not checked: it lacks its earlier status, and has no condition Ready"}, it.Notes...)...)
		case r.shown[it] == stateOf(it):
		case isDifferent(it):
			applyItemRows(p, it)
		default:
			applyRow(p, "note", it.Object.String(), it.Notes...)
		}
	}
}

func (r *applyRun) writeDifferences(p *term.Page) {
	if n := len(r.WithOutcome(apply.Replaced, apply.Differs)) + len(r.StillDeleted); n > 0 {
		p.Line("%s not back as before", term.Counted(n, "object is", "objects are"))
	}
}
