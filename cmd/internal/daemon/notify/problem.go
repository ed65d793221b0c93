package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// A Problem is a condition that someone must act on. Kind and Subject identify it on every master.
type Problem struct {
	Kind    string `json:"kind"`
	Subject string `json:"subject,omitempty"` // a member, host or job; "" for the cluster
	Text    string `json:"text"`
	Next    string `json:"next,omitempty"`
	// Warning marks a problem that can wait until morning. It is not stored: each observation sets it again.
	Warning bool `json:"-"`
	// After, if set, is how long the problem must last without a pause, in addition to Options.After.
	After time.Duration `json:"-"`
	// Held marks a problem that is expected for now. That time does not count towards Options.After.
	Held bool `json:"-"`
	// Continues is a kind without a subject. While that is announced and has not ended, this problem is held.
	Continues string `json:"-"`
}

// PlanRunning is the one kind that needs no action. It is announced at once, and its end is not.
const PlanRunning = "plan-running"

func (p Problem) identifier() string { return p.Kind + "/" + shorten(p.Subject, maxName) }

// An Observation is the state of a cluster, as one daemon sees it.
type Observation struct {
	At       time.Time
	Problems []Problem
	// Unknown reports whether a kind of problem could not be checked, so that its absence proves nothing. It
	// can be nil.
	Unknown func(kind string) bool
}

// quietFactor times Options.After is how long a problem must be absent to count as resolved. So a problem
// that flaps is announced once.
const quietFactor = 5

// phase is the stage of a problem's life.
type phase string

const (
	pending phase = "pending" // too young to be announced
	firm    phase = "firm"
	gone    phase = "gone" // resolved here; kept until that is announced
)

// tracked is a problem that this daemon has seen.
type tracked struct {
	Problem
	Phase phase     `json:"phase"`
	Since time.Time `json:"since"`          // the start of the episode that is, or will be, announced
	Ended time.Time `json:"ended,omitzero"` // zero while it is seen

	first   time.Time // the start of its first episode, so that one that flaps is announced too
	counted time.Time // its absence counts from then
}

// trackProblems moves each problem to its phase.
func (m *memory) trackProblems(seen Observation, now time.Time, after time.Duration) {
	present := map[string]bool{}
	for _, p := range seen.Problems {
		key := p.identifier()
		if present[key] {
			continue
		}
		present[key] = true
		t := m.Problems[key]
		if t == nil {
			t = &tracked{Phase: pending, Since: now, first: now}
			m.Problems[key] = t
		}
		if k := p.Continues + "/"; m.Ledger[k].Open && m.Problems[k] != nil && m.Problems[k].Ended.IsZero() {
			p.Held = true
		}
		if p.Held || t.Held {
			t.first = now
		}
		if t.Phase != firm || !m.Ledger[key].Open {
			t.Problem = p // numbers in the text change; after the announcement they are not worth a write
		}
		if !t.Ended.IsZero() && !m.Ledger[key].Open {
			t.Since = now
		}
		t.Ended, t.counted = time.Time{}, now
		isOld := now.Sub(t.first).Abs() >= after && now.Sub(t.Since).Abs() >= p.After
		if t.Phase == gone || isOld || p.Kind == PlanRunning {
			t.Phase = firm
		}
	}
	for key, t := range m.Problems {
		switch {
		case present[key]:
		case seen.Unknown != nil && seen.Unknown(t.Kind):
			t.counted = now
		case t.Ended.IsZero():
			t.Ended, t.counted = now, now
		case now.Sub(t.counted).Abs() < quietFactor*after:
		case t.Phase == pending, t.Kind == PlanRunning:
			delete(m.Problems, key)
		default:
			t.Phase = gone
		}
	}
}

// Limits of a message, in bytes. Most services accept 4096.
const (
	maxName    = 80
	maxText    = 500
	maxMessage = 3000
)

// compose returns one message with all news, new problems first. Its first line is a summary.
func compose(cluster, host string, news []*tracked) string {
	news = slices.Clone(news)
	slices.SortFunc(news, func(a, b *tracked) int {
		return cmp.Or(slices.Index(verdicts, a.verdict())-slices.Index(verdicts, b.verdict()),
			cmp.Compare(a.identifier(), b.identifier()))
	})
	var kinds []string
	var body strings.Builder
	for i, t := range news {
		if t.Phase == news[0].Phase && !slices.Contains(kinds, t.Kind) {
			kinds = append(kinds, t.Kind)
		}
		if body.Len() > maxMessage {
			fmt.Fprint(&body, hint.F("\nand %d more: {steward health}\n", len(news)-i))
			break
		}
		body.WriteString("\n" + t.paragraph())
	}
	return fmt.Sprintf("%s etcd %s: %s\n%s\nreported by stewardd on %s", news[0].verdict(), cluster,
		shorten(strings.Join(kinds, ", "), maxName), &body, host)
}

// verdicts has the order of a message.
var verdicts = []string{"CRITICAL", "WARNING", "INFO", "RESOLVED"}

func (t *tracked) verdict() string {
	switch {
	case t.Phase == gone:
		return "RESOLVED"
	case t.Kind == PlanRunning:
		return "INFO"
	case t.Warning:
		return "WARNING"
	}
	return "CRITICAL"
}

func (t *tracked) paragraph() string {
	const layout = "2006-01-02 15:04:05 UTC"
	name := t.verdict() + " " + t.Kind
	if t.Subject != "" {
		name += " (" + shorten(t.Subject, maxName) + ")"
	}
	if t.Phase == gone {
		return fmt.Sprintf("%s at %s, after %s\n", name, t.Ended.UTC().Format(layout),
			t.Ended.Sub(t.Since).Round(time.Second))
	}
	text := fmt.Sprintf("%s since %s\n%s\n", name, t.Since.UTC().Format(layout), shorten(t.Text, maxText))
	if t.Next == "" {
		return text
	}
	if len(t.Next) > maxText {
		return text + hint.F("next: {steward health}\n").String() // part of a command is worse than none
	}
	return text + "next: " + term.Clean(t.Next) + "\n"
}

// shorten returns one printable line of about limit bytes at most. Members choose their own names.
func shorten(text string, limit int) string {
	if text = term.Clean(text); len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + "..."
}

// subject returns the first line of a message.
func subject(message string) string {
	line, _, _ := strings.Cut(message, "\n")
	return line
}
