package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"etcd-steward/internal/probe"
)

// finding is what a case wants: a severity and kind, on whom, words of the text or evidence, and words of
// what to do.
type finding struct {
	severity Severity
	kind     Kind
	member   string
	words    string
	next     string
}

// judgeCase is a view that is well but for one thing.
type judgeCase struct {
	name string
	in   func(in *Input)
	want []finding
}

// TestFindings: each thing that can be wrong is found, with all that a finding must have, and nothing above
// info is found beside it.
func TestFindings(t *testing.T) {
	found := map[Kind]bool{}
	for _, c := range slices.Concat(reachCases, dataCases, hostCases, backupCases) {
		in := Input{Now: now, View: well(3), Backup: backedUp()}
		c.in(&in)
		got := Judge(in)
		accepted(t, c.name, in)
		wanted := map[Kind]bool{"version-bug": hasKind(c.want, "version-bug")}
		for _, w := range c.want {
			wanted[w.kind], found[w.kind] = true, true
			if !has(got, w) {
				t.Errorf("%s: got %s\nwant %+v", c.name, list(got), w)
			}
		}
		for i, f := range got {
			if f.Severity > Info && !wanted[f.Kind] {
				t.Errorf("%s: found %+v as well", c.name, f)
			}
			if f.Text == "" || f.Next.IsZero() || f.Confidence == "" || order(f.Kind) < 0 {
				t.Errorf("%s: %+v lacks something", c.name, f)
			}
			if i > 0 && f.Severity > got[i-1].Severity {
				t.Errorf("%s: not sorted: %s", c.name, list(got))
			}
		}
	}
	for _, k := range Kinds {
		if !found[k] {
			t.Errorf("no case finds %s", k)
		}
	}
}

func hasKind(all []finding, k Kind) bool {
	for _, f := range all {
		if f.kind == k {
			return true
		}
	}
	return false
}

func has(all []Finding, w finding) bool {
	for _, f := range all {
		if f.Severity == w.severity && f.Kind == w.kind && f.Member == w.member &&
			strings.Contains(f.Text+" "+f.Evidence, w.words) && strings.Contains(f.Next.String(), w.next) {
			return true
		}
	}
	return false
}

func list(all []Finding) string {
	var b strings.Builder
	for _, f := range all {
		fmt.Fprintf(&b, "\n  %s %s %q: %s (%s) -> %s", f.Severity, f.Kind, f.Member, f.Text, f.Evidence,
			f.Next)
	}
	return b.String()
}

// TestAheadWithoutLeader: members that know no leader may hold more than they say they have applied; so it is
// not certain that their histories differ.
func TestAheadWithoutLeader(t *testing.T) {
	for leader, want := range map[uint64]Confidence{1: Certain, 0: Likely} {
		v := well(2)
		a, b := &v.Answers[0], &v.Answers[1]
		a.Revision, a.Leader, b.Leader = 910, leader, leader
		got := Judge(Input{Now: now, View: v})
		if !slices.ContainsFunc(got, func(f Finding) bool {
			return f.Kind == Divergence && f.Confidence == want
		}) {
			t.Errorf("leader %d: got %+v, want a divergence that is %s", leader, got, want)
		}
	}
}

// TestLoginWithoutQuorum checks that a lost quorum does not pass for a lack of rights.
func TestLoginWithoutQuorum(t *testing.T) {
	const at = "https://10.0.0.1:2379"
	got := Judge(Input{Now: now, View: &probe.View{Answers: []probe.Answer{
		{Endpoint: at, Err: probe.ErrLoginQuorum, AuthRefused: true, AuthErr: probe.ErrLoginQuorum},
	}}})
	if !has(got, finding{Critical, "auth-refused", at, "no quorum", "steward restore survivor"}) {
		t.Errorf("got %s", list(got))
	}
}

// TestSuccessorNamedAfterItsHost has a cluster whose other members are not. All three masters are set up.
func TestSuccessorNamedAfterItsHost(t *testing.T) {
	in := Input{Now: now, View: well(3), Backup: backedUp()}
	in.Backup.Kits = []string{"h1", "h2", "lost", "m3"}
	for _, host := range []string{"h1", "h2", "m3"} {
		in.Backup.Daemons = append(in.Backup.Daemons, Daemon{Host: host, At: now, Snapshots: true})
	}
	if got := Judge(in); len(got) > 0 {
		t.Error(list(got))
	}
}
