package reconcile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/verify"
	"etcd-steward/restore/kube/vitals"
)

const (
	width = 80
	// Unless a page is wide, it shows this many findings of one check, lines of evidence, and rows.
	maxAlike, maxEvidence, maxRows = 5, 8, 15
)

// blockingCauses returns the findings that block, by component.
// A component comes before those that depend on it.
func blockingCauses(all []converge.Finding) []converge.Finding {
	order := []converge.Component{
		converge.Etcd, converge.EncryptionKey, converge.APIServer, converge.Webhook,
		converge.ControllerManager, converge.Scheduler, converge.Kubelet, converge.Storage,
		converge.Controller, converge.Workload, "",
	}
	rank := func(f converge.Finding) int {
		if f.State == converge.NotChecked { // it causes nothing
			return len(order)
		}
		return slices.Index(order, f.Component)
	}
	blocking := converge.Blocking(all)
	converge.SortFindings(blocking)
	slices.SortStableFunc(blocking, func(a, b converge.Finding) int { return cmp.Compare(rank(a), rank(b)) })
	return blocking
}

func inState(all []converge.Finding, s converge.State) []converge.Finding {
	return slices.DeleteFunc(slices.Clone(all), func(f converge.Finding) bool { return f.State != s })
}

// tallyBlocking counts the findings that block, as in "1 failed, 2 waiting".
func tallyBlocking(r *verify.Result) string {
	var parts []string
	for _, s := range []converge.State{converge.Failed, converge.Waiting, converge.NotChecked} {
		if n := len(inState(r.Findings, s)); n > 0 {
			parts = append(parts, term.Count(int64(n))+" "+strings.ReplaceAll(string(s), "-", " "))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "all checks passed")
}

// printVerifyReport writes the final report.
// What needs attention comes last, where a terminal still shows it.
func printVerifyReport(p *term.Page, r *verify.Result) {
	printReportSummary(p, r)
	printServers(p, r)
	printKinds(p, r)
	printNodes(p, r)
	if p.Wide {
		printFindings(p, "Passed", inState(r.Findings, converge.OK))
		printFindings(p, "Moved on", inState(r.Findings, converge.MovedOn))
	}
	printFindings(p, "Notes", inState(r.Findings, converge.Note))
	printCauses(p, r)
	p.Line("")
	if r.Reconciled {
		p.Line("Reconciled: %s passed after %s.",
			term.Counted(len(inState(r.Findings, converge.OK)), "check", "checks"), term.Seconds(r.Seconds))
	} else {
		p.Line("Not reconciled after %s: %s.", term.Seconds(r.Seconds), tallyBlocking(r))
	}
}

// printWrapped writes a text behind a label, and its further lines below its beginning.
func printWrapped(p *term.Page, label, text string) {
	for _, line := range term.Wrap(text, width-len(label)) {
		p.Line("%s%s", label, line)
		label = strings.Repeat(" ", len(label))
	}
}

func printReportSummary(p *term.Page, r *verify.Result) {
	at := r.Restore
	p.Line("Restore point:  revision %d of %s", at.Revision,
		either(at.Timeline == object.Timeline{}, "the file", "timeline "+at.Timeline.String()))
	if !at.Time.IsZero() && (at.Record == nil || at.IsPointOf(*at.Record)) {
		p.Line("Restored:       %s, with a bump of %s", term.Time(at.Time),
			term.Count(at.NewRevision-at.Revision))
	}
	if r.Objects.Untouched > 0 {
		printWrapped(p, "Objects:        ", r.Objects.String())
	}
	if n := r.Pods; n.Kept+n.Restarted+n.Replaced+n.Gone > 0 {
		p.Line("Pods:           %d kept, %d restarted, %d replaced, %d gone", n.Kept, n.Restarted, n.Replaced,
			n.Gone)
	}
}

// A reportRow of a table that is urgent comes first, so that it is not cut off.
type reportRow struct {
	urgent bool
	cells  []any
}

func printReportRows(p *term.Page, rows []reportRow, titles ...string) {
	if len(rows) == 0 {
		return
	}
	t, shown := term.NewTable(titles...), 0
	for _, urgent := range []bool{true, false} {
		for _, r := range rows {
			if r.urgent == urgent && (p.Wide || shown < maxRows) {
				t.Row(r.cells...)
				shown++
			}
		}
	}
	p.Line("")
	p.Table(t)
	if shown < len(rows) {
		p.Line("and %s more; -o wide shows all", term.Count(int64(len(rows)-shown)))
	}
}

func either(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}

func printServers(p *term.Page, r *verify.Result) {
	var rows []reportRow
	for _, s := range r.APIServers {
		rows = append(rows, reportRow{!s.Fresh, []any{
			s.Address, either(s.Ready, "yes", "no"), either(s.Fresh, "yes", either(s.Ready, "no", "-")),
			either(s.Revision > 0, fmt.Sprint(s.Revision), "-"), term.Time(s.Started),
		}})
	}
	printReportRows(p, rows, "API server", "ready", "fresh", ">revision", "started")
}

func printKinds(p *term.Page, r *verify.Result) {
	var rows []reportRow
	for _, k := range r.Kinds {
		rows = append(rows, reportRow{k.Waiting+k.Failed > 0, []any{k.Kind, k.Done, k.Waiting, k.Failed}})
	}
	printReportRows(p, rows, "kind", ">done", ">waiting", ">failed")
}

func printNodes(p *term.Page, r *verify.Result) {
	blocked := map[string]bool{}
	for _, f := range converge.Blocking(r.Findings) {
		blocked[f.Node] = true
	}
	var rows []reportRow
	for _, n := range r.Nodes {
		rows = append(rows, reportRow{blocked[n.Name] || n.RestartKubelet, []any{
			n.Name, n.Ready, n.Version, n.Heartbeat, n.Pods, either(n.Inspected, fmt.Sprint(n.Orphans), "?"),
			either(n.RestartKubelet, "restart", ""),
		}})
	}
	printReportRows(p, rows, "node", "ready", "+version", "~heartbeat", ">pods", ">orphans", "kubelet")
}

func printCauses(p *term.Page, r *verify.Result) {
	titleOf := func(f converge.Finding) string {
		return either(f.State == converge.NotChecked, "Not checked", "Attributed to "+string(f.Component))
	}
	for rest := blockingCauses(r.Findings); len(rest) > 0; {
		n := 1
		for n < len(rest) && titleOf(rest[n]) == titleOf(rest[0]) {
			n++
		}
		printFindings(p, titleOf(rest[0]), rest[:n])
		rest = rest[n:]
	}
}

// headline returns a finding's message with its subject.
func headline(f converge.Finding) string {
	if subject := cmp.Or(f.Object.String(), f.Node); subject != "" {
		return subject + ": " + f.Message
	}
	return f.Message
}

func printFindings(p *term.Page, title string, all []converge.Finding) {
	if len(all) == 0 {
		return
	}
	p.Line("")
	p.Line("%s:", title)
	alike, advised, hidden := map[string]int{}, map[string]bool{}, 0
	for _, f := range all {
		if alike[f.Check]++; alike[f.Check] > maxAlike && !p.Wide {
			hidden++
			continue
		}
		label := "  * "
		if f.State == converge.Failed || f.State == converge.Waiting {
			label = fmt.Sprintf("  %-9s", f.State)
		}
		indent := strings.Repeat(" ", len(label))
		printWrapped(p, label, headline(f))
		for i, line := range f.Evidence {
			if i == maxEvidence && !p.Wide {
				p.Line("%s- -o wide shows more", indent)
				break
			}
			printWrapped(p, indent+"- ", line)
		}
		if !f.Next.IsZero() && !advised[f.Next.String()] {
			advised[f.Next.String()] = true
			p.Line("%snext: %s", indent, f.Next)
		}
	}
	if hidden > 0 {
		p.Line("  and %s more; -o wide shows all", term.Count(int64(hidden)))
	}
}

// verifyLivePage returns the page that a terminal shows between rounds.
func verifyLivePage(r *verify.Result, wait time.Duration) string {
	p := &term.Page{}
	p.Line("Verifying for %s of %s: %s (Ctrl-C stops)", term.Seconds(r.Seconds), term.Age(wait), tallyBlocking(r))
	printKinds(p, r)
	printCauses(p, r)
	return p.String()
}

// A findingTracker finds what is new in a round.
type findingTracker struct{ previous []converge.Finding }

// newsOf returns the findings that have appeared, or changed their state or cause, and those that blocked and
// are no longer reported.
func (t *findingTracker) newsOf(r *verify.Result) (changed, cleared []converge.Finding) {
	type version struct {
		converge.FindingID
		state     converge.State
		component converge.Component
		reason    string
	}
	known, present := map[version]bool{}, map[converge.FindingID]bool{}
	for _, f := range t.previous {
		known[version{f.ID(), f.State, f.Component, f.Reason}] = true
	}
	for _, f := range r.Findings {
		if present[f.ID()] = true; !known[version{f.ID(), f.State, f.Component, f.Reason}] {
			changed = append(changed, f)
		}
	}
	for _, f := range converge.Blocking(t.previous) {
		if !present[f.ID()] {
			cleared = append(cleared, f)
		}
	}
	t.previous = r.Findings
	return changed, cleared
}

// A verifyLog turns rounds into lines for a log. The zero value is ready for use.
type verifyLog struct {
	findingTracker
	tally   string
	printed float64
}

// quietSeconds is how long a log stays silent if nothing changes.
const quietSeconds = 60

// Print writes what is new in a round.
func (l *verifyLog) Print(p *term.Page, r *verify.Result) {
	changed, _ := l.newsOf(r)
	causes, tally := blockingCauses(changed), tallyBlocking(r)
	if len(causes) == 0 && tally == l.tally && r.Seconds-l.printed < quietSeconds {
		return
	}
	l.tally, l.printed = tally, r.Seconds
	p.Line("after %s: %s", term.Seconds(r.Seconds), tally)
	for i, f := range causes {
		if i == maxAlike {
			p.Line("  and %s more", term.Count(int64(len(causes)-i)))
			break
		}
		p.Line("  %s (%s): %s", f.State, f.Component, headline(f))
	}
}

// verifyEvents writes one JSON object per line. docs/restore/kubernetes-verify.md describes them.
type verifyEvents struct {
	findingTracker
	encoder *json.Encoder
}

// newVerifyEvents returns verifyEvents that are written to w.
func newVerifyEvents(w io.Writer) *verifyEvents {
	e := &verifyEvents{encoder: json.NewEncoder(term.SafeJSON{Writer: w})}
	e.encoder.SetEscapeHTML(false)
	return e
}

// Round writes the events of a round.
func (e *verifyEvents) Round(r *verify.Result) error {
	changed, cleared := e.newsOf(r)
	for i, f := range append(changed, cleared...) {
		err := e.encoder.Encode(struct {
			Event string `json:"event"`
			converge.Finding
		}{either(i < len(changed), "finding", "cleared"), f})
		if err != nil {
			return err
		}
	}
	states := map[converge.State]int{}
	for _, f := range r.Findings {
		states[f.State]++
	}
	return e.encoder.Encode(struct {
		Event   string                 `json:"event"`
		Round   int                    `json:"round"`
		Seconds float64                `json:"seconds"`
		States  map[converge.State]int `json:"states"`
		Objects verify.DriftCounts     `json:"objects"`
		Kinds   []vitals.Kind          `json:"kinds,omitempty"`
	}{"progress", r.Round, r.Seconds, states, r.Objects, r.Kinds})
}

// Result writes the last event.
func (e *verifyEvents) Result(r *verify.Result) error {
	return e.encoder.Encode(struct {
		Event string `json:"event"`
		*verify.Result
	}{"result", r})
}
