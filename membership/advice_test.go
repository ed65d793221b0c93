package membership

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
)

// typed is the plan that a command makes, for the same view; ok is false if it changes no member.
func typed(t *testing.T, v *probe.View, command string) (p plan.Plan, ok bool, err error) {
	t.Helper()
	force := ""
	if before, after, found := strings.Cut(command, " --force "); found {
		if _, err := fmt.Sscanf(strings.ReplaceAll(after, "'", `"`), "%q", &force); err != nil {
			t.Fatalf("%q: the reason: %v", command, err)
		}
		command = before
	}
	words := strings.Fields(command)
	if len(words) < 3 || words[1] != "member" || words[2] == "list" {
		return p, false, nil
	}
	o := Origin{View: v, Force: force}
	switch args := words[3:]; words[2] {
	case "replace":
		p, err = o.Replace(Replacement{Who: args[0]})
	case "remove":
		p, err = o.Remove(args[0])
	case "promote":
		p, err = o.Promote(args[0])
	case "add":
		p, err = o.Add(Newcomer{Name: args[0], PeerURL: strings.ReplaceAll(args[1], "ADDRESS", "10.0.0.99")})
	default:
		t.Fatalf("%q is not known to this test", command)
	}
	return p, true, err
}

// smallShapes calls f with every cluster of up to five members.
func smallShapes(f func(shape)) {
	everyShape(func(s shape) {
		if s.members <= 5 {
			f(s)
		}
	})
}

// TestHints: for every cluster and every change, the command in the hint of a refusal is not
// refused.
func TestHints(t *testing.T) {
	commands := 0
	smallShapes(func(s shape) {
		o := Origin{View: s.view()}
		c, err := Read(o.View)
		if err != nil {
			t.Fatal(err)
		}
		for name, make := range wants(o, c, s) {
			_, err := make()
			for _, command := range commandsIn(fail.AdviceOf(err).String()) {
				_, changes, again := typed(t, o.View, command)
				if again != nil {
					t.Fatalf("%v: %s: %v\nhint: %s\n%s: %v", s, name, err, fail.AdviceOf(err).String(), command, again)
				}
				if changes {
					commands++
				}
			}
		}
	})
	if commands < 1000 {
		t.Errorf("only %d commands were met", commands)
	}
}

// after is the cluster once a plan was carried out.
func (s shape) after(t *testing.T, p plan.Plan) shape {
	t.Helper()
	b, err := BasisOf(p)
	if err != nil {
		t.Fatal(err)
	}
	out := func(bits, i int) int { return bits&(1<<i-1) | bits>>(i+1)<<i }
	if b.Removes != 0 {
		i := int(b.Removes - 0xa0)
		s.learner = s.learner && i != s.members-1
		s.up, s.nameless, s.members = out(s.up, i), out(s.nameless, i), s.members-1
	}
	if b.Adds != nil && !s.learner { // a learner would be the last one
		s.up |= 1 << s.members
		s.members++
	}
	if b.Promotes != 0 {
		s.learner = false
	}
	return s
}

// TestAdviceEnds: following the advice for a cluster, command by command, leads to one whose members are
// all there, or to a restore; never to a refusal, and never to where it has been.
func TestAdviceEnds(t *testing.T) {
	restores, repaired := 0, 0
	smallShapes(func(first shape) {
		seen := []shape{first}
		for s := first; ; {
			next := Advise(s.view(), Place{}, 0).Next()
			commands := commandsIn(next.String())
			if next.IsZero() {
				if whole := s.up == 1<<s.members-1 && s.nameless == 0; !whole {
					t.Fatalf("%v: nothing is advised, %v", s, seen)
				}
				repaired++
				return
			}
			if strings.HasPrefix(commands[len(commands)-1], "steward restore survivor") {
				if s.view().Agreed().Quorum {
					t.Fatalf("%v: a restore is advised to a cluster with a quorum", s)
				}
				restores++
				return
			}
			p, changes, err := typed(t, s.view(), commands[0])
			if err != nil || !changes {
				t.Fatalf("%v: %s: %v", s, next, err)
			}
			if s = s.after(t, p); slices.Contains(seen, s) {
				t.Fatalf("%v comes back after %s: %v", s, next, seen)
			}
			seen = append(seen, s)
		}
	})
	if restores < 100 || repaired < 100 {
		t.Errorf("%d restores, %d repaired", restores, repaired)
	}
}

// TestFiveVotersTwoDead: each of the two that are dead can be removed while the other one is dead, and the
// last one be replaced.
func TestFiveVotersTwoDead(t *testing.T) {
	v := shape{members: 5, up: 0b00111, version: "3.6.16"}.view()
	_, err := Origin{View: v}.Replace(Replacement{Who: "m3"})
	wantRefused(t, "replace", err, fail.Unsafe, "every voter answers: m4",
		"if it is permanently lost: steward member remove m4")
	for _, m := range []string{"m3", "m4"} {
		if _, err := (Origin{View: v}).Remove(m); err != nil {
			t.Errorf("remove %s: %v", m, err)
		}
	}
}

// TestRestoreAdvised: without a quorum the members that are missing are named, and the one whose data is the
// newest.
func TestRestoreAdvised(t *testing.T) {
	got := Advise(shape{members: 3, up: 0b001, version: "3.6.16"}.view(),
		Place{Name: "m0", PeerURL: "https://10.0.0.1:2380", DataDir: "/data/etcd"}, 0).Next()
	want := "start etcd on 1 of these: m1, m2; if that is impossible: on the machine of " +
		"m0, once etcd is stopped there: steward restore survivor"
	if got.String() != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	got = Advise(shape{members: 3, version: "3.6.16"}.view(), Place{Name: "m0"}, 0).Recover()
	if want := "on one of the masters: steward restore plan"; got.String() != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	// One became two, and the second one never ran: it can still be started.
	got = Advise(shape{members: 2, up: 0b01, nameless: 0b10, version: "3.6.16"}.view(), Place{}, 0).Next()
	want = "start etcd on the machine of https://10.0.0.2:2380, where it has never run (--name=m1 " +
		"--initial-cluster-state=existing " +
		"--initial-cluster=m0=https://10.0.0.1:2380,m1=https://10.0.0.2:2380); "
	if !strings.HasPrefix(got.String(), want) {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// commandsIn returns the steward commands in an advice or a hint, each as it is typed.
func commandsIn(advice string) (all []string) {
	for step := range strings.SplitSeq(advice, "; ") {
		if at := strings.Index(step, "steward "); at == 0 || at > 0 && step[at-1] == ' ' {
			all = append(all, step[at:])
		}
	}
	return all
}
