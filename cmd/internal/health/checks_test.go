package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/probe"
)

func TestLateMemberList(t *testing.T) {
	v := leaderless(lost(well(3), 2, 3))
	v.Answers[0].Members = nil
	got := Judge(Input{Now: now, View: v})
	advisesBackups := func(f Finding) bool { return strings.Contains(f.Next.String(), "restore plan") }
	if !has(got, finding{Critical, QuorumLost, "", "no quorum", "restore survivor"}) ||
		slices.ContainsFunc(got, advisesBackups) {
		t.Errorf("got %s", list(got))
	}
}

func TestOnlyEvidenceResolves(t *testing.T) {
	full := well(3)
	full.Answers[2].DBSize = full.Answers[2].Quota
	withoutQuorum := leaderless(lost(well(3), 2, 3))
	for name, c := range map[string]struct {
		before, after *probe.View
		kind          Kind
		holds         bool
	}{
		"nobody answers":        {withoutQuorum, lost(well(3), 1, 2, 3), QuorumLost, true},
		"one member is back":    {withoutQuorum, lost(well(3), 3), QuorumLost, false},
		"the member is silent":  {full, lost(well(3), 3), "quota", true},
		"another one is silent": {full, lost(well(3), 2), "quota", false},
		"the member is removed": {full, well(2), "quota", false},
		"somebody answers":      {lost(well(3), 1, 2, 3), withoutQuorum, NoAnswer, false},
	} {
		isKind := func(f Finding) bool { return f.Kind == c.kind }
		before := Judge(Input{Now: now, View: c.before})
		kept := Examine(Input{Now: now, View: c.after}).Unrefuted(before)
		if !slices.ContainsFunc(before, isKind) || slices.ContainsFunc(kept, isKind) != c.holds {
			t.Errorf("%s: of %s\nthese hold: %s", name, list(before), list(kept))
		}
	}
}

// The store can know more about a member than the survey does.
func TestStoreCorrectsAdvice(t *testing.T) {
	b := backedUp()
	b.Through = now.Add(-8 * time.Second)
	b.ThroughRevision = 950
	got := Judge(Input{Now: now, View: leaderless(lost(well(3), 2, 3)), Backup: b})
	if !has(got, finding{Critical, QuorumLost, "", "no quorum", "restore nothing"}) {
		t.Errorf("a master that is cut off gets %s", list(got))
	}
	b.ForcedIDs = []string{"0000000000000003"}
	advice := list(Judge(Input{Now: now, View: lost(well(3), 3), Backup: b}))
	if strings.Contains(advice, "start etcd") || !strings.Contains(advice, "steward member replace m3") {
		t.Errorf("a member that was forced gets %s", advice)
	}
}
