package daemon

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
)

// TestHealthNews checks that a finding is reported when it appears, becomes worse and is resolved, and never
// in between.
func TestHealthNews(t *testing.T) {
	h, l := newHealthState(), &lines{}
	at := time.Now()
	step := func(want string, found ...health.Finding) {
		t.Helper()
		at = at.Add(time.Minute)
		h.recordSurvey(wellView(at), found, nil)
		l.Reset()
		for _, n := range h.takeNews() {
			n.logTo(l.logger())
		}
		if got := l.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	quota := health.Finding{
		Kind: "quota", Severity: health.Warning, Member: "m1", Text: "it is full",
		Evidence: "80 %", Next: hint.Plain("steward defrag"),
	}
	worse := quota
	worse.Severity = health.Critical
	other := quota
	other.Evidence = "81 %"
	const found = `level=WARN msg="finding reported" finding=quota severity=warning text="it is full" member=m1 evidence="80 %" next="steward defrag"` + "\n"
	step("")
	step(found, quota)
	step("", other)
	step("", quota, quota)
	step(strings.Replace(strings.Replace(found, "WARN", "ERROR", 1), "warning", "critical", 1), worse)
	step(`level=INFO msg="finding resolved" finding=quota severity=critical text="it is full" member=m1 lasted=1m0s` + "\n")
	step("")
}

// TestHealthKeepsComparisons checks that findings from a comparison of data persist until the next conclusive
// one.
func TestHealthKeepsComparisons(t *testing.T) {
	h, at := newHealthState(), time.Now()
	differs := health.Finding{Kind: health.Divergence, Severity: health.Critical, Text: "different"}
	unknown := health.Finding{Kind: health.HashUnknown, Text: "unknown"}
	kinds := func() (out []health.Kind) {
		for _, f := range h.found {
			out = append(out, f.Kind)
		}
		return out
	}
	const none = -1
	for i, s := range []struct {
		hashes int // how many members returned one
		found  []health.Finding
		want   []health.Kind
		equal  bool
	}{
		{3, nil, nil, true},
		{3, []health.Finding{differs}, []health.Kind{health.Divergence}, false},
		{none, nil, []health.Kind{health.Divergence}, false},
		{none, []health.Finding{differs}, []health.Kind{health.Divergence}, false},
		{2, []health.Finding{unknown}, []health.Kind{health.HashUnknown, health.Divergence}, false},
		{2, []health.Finding{unknown}, []health.Kind{health.HashUnknown, health.Divergence}, false},
		{none, nil, []health.Kind{health.HashUnknown, health.Divergence}, false},
		{2, nil, []health.Kind{health.Divergence}, false}, // the member that differed may be silent now
		{0, nil, []health.Kind{health.Divergence}, false},
		{3, nil, nil, true},
		{none, nil, nil, true},
	} {
		v := wellView(at.Add(time.Duration(i) * time.Minute))
		if s.hashes != none {
			hashes(v, s.hashes)
		}
		h.recordSurvey(v, s.found, nil)
		if diff := cmp.Diff(s.want, kinds()); diff != "" || h.hashed.equal != s.equal {
			t.Errorf("step %d: equal %t (-want +got):\n%s", i, h.hashed.equal, diff)
		}
	}
}

// TestElectionsAreSeen checks that another leader, or another term of the same one, counts as an election,
// and that neither a survey without a leader nor the first one does.
func TestElectionsAreSeen(t *testing.T) {
	h, at := newHealthState(), time.Now()
	for i, s := range []struct {
		leader, term uint64
		elected      bool
	}{
		{1, 2, false},
		{1, 2, false},
		{2, 3, true},
		{2, 3, false},
		{2, 5, true},
		{0, 5, false},
		{2, 5, false},
		{0, 5, false},
		{1, 6, true},
	} {
		at = at.Add(time.Minute)
		v := wellView(at)
		for k := range v.Answers {
			v.Answers[k].Leader, v.Answers[k].Term = s.leader, s.term
		}
		h.recordSurvey(v, nil, nil)
		if got := h.led.Equal(at); got != s.elected {
			t.Errorf("survey %d: an election was detected: %v", i, got)
		}
	}
}

// TestNothingCompared checks that the data are neither reported as equal nor as compared now if fewer than
// two members returned a hash.
func TestNothingCompared(t *testing.T) {
	h, at := newHealthState(), time.Now()
	unknown := []health.Finding{{Kind: health.HashUnknown, Text: "unknown"}}
	for _, n := range []int{0, 1} {
		if h.recordSurvey(hashes(wellView(at), n), unknown, nil); h.hashed != nil {
			t.Errorf("with %d hashes: %+v", n, h.hashed)
		}
	}
	h.recordSurvey(hashes(wellView(at), 2), unknown, nil)
	h.recordSurvey(hashes(wellView(at.Add(time.Hour)), 1), unknown, nil)
	if h.hashed == nil || !h.hashed.equal || !h.hashed.at.Equal(at) {
		t.Errorf("got %+v, want the comparison at %v", h.hashed, at)
	}
}

// TestSeveralOfAKind checks that several findings of one kind, about one member or the cluster, are reported
// and counted separately.
func TestSeveralOfAKind(t *testing.T) {
	h, at := newHealthState(), time.Now()
	bug := func(text string) health.Finding {
		return health.Finding{Kind: "version-bug", Severity: health.Warning, Text: text}
	}
	for i, s := range []struct {
		found []health.Finding
		news  string
	}{
		{[]health.Finding{bug("a"), bug("b 1")}, "+a +b 1 "},
		{[]health.Finding{bug("b 2"), bug("a")}, ""},
		{[]health.Finding{bug("a"), bug("c"), bug("b 2")}, "+c "},
		{[]health.Finding{bug("c")}, "-a -b 2 "},
	} {
		h.recordSurvey(wellView(at), s.found, nil)
		got := ""
		for _, n := range h.takeNews() {
			got += map[bool]string{true: "-", false: "+"}[n.gone] + n.Text + " "
		}
		if got != s.news || len(h.found) != len(s.found) {
			t.Errorf("step %d: got %q and %d findings, want %q and %d", i, got, len(h.found), s.news,
				len(s.found))
		}
	}
}
