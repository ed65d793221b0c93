package quorum

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// voters returns a cluster from one letter for each member: u is up, d is down, n has never started. A
// capital letter is a learner.
func voters(letters string) (c Cluster) {
	for i, letter := range letters {
		m := Member{ID: uint64(i + 1), Learner: letter < 'a', Up: letter|' ' == 'u'}
		if letter|' ' != 'n' {
			m.Name = fmt.Sprint("m", i+1)
		}
		c.Members = append(c.Members, m)
	}
	return c
}

// serverRefuses has etcd's checks in the shape of its source, which counts members one by one.
func serverRefuses(c Cluster, s Step) string {
	others, started, up, learners := 0, 0, 0, 0
	for _, m := range c.Members {
		switch {
		case m.Learner:
			learners++
		case m.ID != s.ID:
			others++
			started += len(m.Name) / 2
			up += map[bool]int{true: 1}[m.Up]
		}
	}
	majority := func(n, of int) bool { return 2*n > of }
	switch s.Kind {
	case Promote:
		return map[bool]string{false: "ever started"}[majority(started+1, others+1)]
	case Remove:
		if m := c.Members[s.ID-1]; m.Learner {
			return ""
		} else if !majority(started, others) {
			return "ever started"
		} else if m.Up && !majority(up, others) {
			return "are connected"
		}
		return ""
	}
	switch {
	case s.Kind == AddVoter && (started != 1 || others != 1) && !majority(started, others+1):
		return "ever started"
	case s.Kind == AddLearner && learners > 0:
		return "already has a learner"
	case others > 1 && c.Rules.AddNeedsAll && up < others:
		return "all voters"
	case others > 1 && !c.Rules.AddNeedsAll && !majority(up, others+1):
		return "counts the new member"
	}
	return ""
}

// TestServerRules covers the clusters without a quorum too, for which Simulate asks no rule of etcd.
func TestServerRules(t *testing.T) {
	for n := range 5 * 5 * 5 * 2 * 2 {
		c := voters(strings.Repeat("u", n%5) + strings.Repeat("d", n/5%5) + strings.Repeat("n", n/25%5) +
			strings.Repeat("U", n/125%2))
		c.Rules.AddNeedsAll = n >= 250
		if c.State().Voters == 0 {
			continue
		}
		steps := []Step{{Kind: AddVoter, ID: newID}, {Kind: AddLearner, ID: newID}}
		for _, m := range c.Members {
			if steps = append(steps, Step{Kind: Remove, ID: m.ID}); m.Learner {
				steps = append(steps, Step{Kind: Promote, ID: m.ID})
			}
		}
		for _, s := range steps {
			got, want := c.etcdRefuses(s), serverRefuses(c, s)
			if (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Fatalf("%+v, %+v: %q, want %q", c, s, got, want)
			}
		}
	}
}

// TestRefusalTexts: an operator reads the number of the step, the rule and the safe way.
func TestRefusalTexts(t *testing.T) {
	for _, c := range []struct {
		members string
		steps   []Step
		want    string
	}{
		{"", nil, "-1 the cluster has no quorum (0 voters, 0 up, quorum 1); without"},
		{"u", []Step{{AddLearner, 1, "x"}}, "0 step 1: member 1 already exists; the plan is outdated"},
		{"u", []Step{{AddVoter, 9, "m1"}}, "0 step 1: a member named m1 already exists; replace"},
		{"uuu", []Step{{Stop, 1, ""}, {Stop, 2, ""}}, "1 step 2: to stop would leave the cluster unable " +
			"to commit (3 voters, 1 up, quorum 2); bring a member back"},
		{"uD", []Step{{Promote, 2, ""}}, "0 step 1: learner 2 is not up"},
		{"uudU", []Step{{Promote, 4, ""}}, "0 step 1: another voter is down"},
		{"uU", []Step{{AddLearner, 9, ""}}, "0 step 1: etcd would refuse to add as learner: the cluster"},
	} {
		after, err := Simulate(voters(c.members), c.steps)
		r, _ := err.(*Refusal) //nolint:errorlint // Simulate wraps nothing
		if r == nil || !strings.HasPrefix(fmt.Sprintf("%d %v; %s", r.Index, r, r.Safe), c.want) {
			t.Errorf("%s, %v: %#v, want %q", c.members, c.steps, err, c.want)
		} else if len(after) != max(0, r.Index) {
			t.Errorf("%s, %v: %d states before the refusal", c.members, c.steps, len(after))
		}
	}
}

func TestEachStepChangesOneMember(t *testing.T) {
	c := voters("uuuun")
	before := slices.Clone(c.Members)
	steps := []Step{
		{AddLearner, 9, ""},
		{Start, 5, "m5"},
		{Start, 9, "m9"},
		{Start, 1, ""},
		{Promote, 9, ""},
		{Remove, 2, ""},
		{Stop, 3, ""},
		{Stop, 1, ""},
	}
	var want []After
	for i, s := range []State{
		{Voters: 5, Learners: 1, Up: 4, Started: 4, Quorum: 3},
		{Voters: 5, Learners: 1, Up: 5, Started: 5, Quorum: 3},
		{Voters: 5, Learners: 1, Up: 5, Started: 5, Quorum: 3},
		{Voters: 5, Learners: 1, Up: 5, Started: 5, Quorum: 3},
		{Voters: 6, Learners: 0, Up: 6, Started: 6, Quorum: 4},
		{Voters: 5, Learners: 0, Up: 5, Started: 5, Quorum: 3},
		{Voters: 5, Learners: 0, Up: 4, Started: 5, Quorum: 3},
		{Voters: 5, Learners: 0, Up: 3, Started: 5, Quorum: 3},
	} {
		want = append(want, After{Step: steps[i], State: s})
	}
	want[4].Warning = "6 voters tolerate no more failures than 5 would"
	want[7].Warning = "no further voter may fail"
	if got, err := Simulate(c, steps); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
	if !slices.Equal(c.Members, before) {
		t.Errorf("the caller's members were changed: %+v", c.Members)
	}
	// The rules of the cluster hold for later steps too.
	c = voters("uuuuu")
	c.Rules.AddNeedsAll = true
	if _, err := Simulate(c, []Step{{Stop, 1, ""}, {AddLearner, 9, ""}}); err == nil {
		t.Error("an old etcd adds a member while a voter is down")
	}
}

func TestSmallestClusters(t *testing.T) {
	for members, want := range map[string]string{
		"": "0 voters, 0 up, quorum 1: false", "u": "1 voter, 1 up, quorum 1: true",
		"dUU": "1 voter, 0 up, quorum 1, 2 learners: false",
	} {
		if s := voters(members).State(); fmt.Sprintf("%s: %t%s", s, s.CanCommit(), s.Warning()) != want {
			t.Errorf("%q: %s, %t, %q; want %s", members, s, s.CanCommit(), s.Warning(), want)
		}
	}
	if (State{}).CanCommit() {
		t.Error("an unknown cluster can commit")
	}
}

func TestMixedVersions(t *testing.T) {
	if RulesOf() != (Rules{true, true}) || RulesOf("3.6.0", "3.7.0") != (Rules{true, true}) {
		t.Errorf("no version: %+v; an old and a new one: %+v", RulesOf(), RulesOf("3.6.0", "3.7.0"))
	}
	if got := Oldest([]string{"3.6.2", "3.5.10", "3.5.9", "3.7.0"}); got != "3.5.9" {
		t.Errorf("the oldest is %s", got)
	}
	if Before("4.5.0", 9, 9) || Before("4.6.0", 9, 9) {
		t.Error("the patches of 3.5 and 3.6 apply to another major version")
	}
}
