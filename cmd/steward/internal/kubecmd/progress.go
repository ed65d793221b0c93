package kubecmd

import (
	"encoding/json"
	"io"
	"time"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/verify"
	"etcd-steward/restore/kube/vitals"
)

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
