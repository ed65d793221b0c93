package upgrade

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/rolling"
)

const planTo = "steward member upgrade plan --to "

// healthy returns a cluster of the members m1, m2 and so on, which run these versions.
func healthy(leader int, running ...string) membership.Origin {
	v := &probe.View{At: time.Now()}
	var members []probe.Member
	for i := range running {
		url := fmt.Sprint("http://10.0.0.", i+1)
		members = append(members, probe.Member{
			ID: uint64(i + 1), Name: fmt.Sprint("m", i+1),
			PeerURLs: []string{url + ":2380"}, ClientURLs: []string{url + ":2379"},
		})
	}
	for i, m := range members {
		v.Answers = append(v.Answers, probe.Answer{
			Endpoint: m.ClientURLs[0], ClusterID: 7, MemberID: m.ID, Version: running[i],
			Leader: uint64(leader), Term: 2, Quorum: true, Members: members,
		})
	}
	return membership.Origin{View: v, Host: "laptop"}
}

func three() membership.Origin { return healthy(1, "3.6.16", "3.6.16", "3.6.16") }

func waitsFor(p *plan.Plan, step, other string) bool {
	return slices.ContainsFunc(p.Before(step),
		func(before string) bool { return before == other || waitsFor(p, before, other) })
}

func TestEveryOrder(t *testing.T) {
	for size := 1; size <= 7; size++ {
		for leader := 1; leader <= size; leader++ {
			for _, to := range versions(t, "3.5 3.6.17 3.7") {
				p, err := New(healthy(leader, slices.Repeat([]string{"3.6.16"}, size)...), Options{To: to})
				if err != nil {
					t.Fatal(err)
				}
				checkOrder(t, p, fmt.Sprint("m", leader), size, to)
			}
		}
	}
}

// checkOrder wants nothing to happen beside a restart, the backup before all, and the leader last.
func checkOrder(t *testing.T, p *plan.Plan, leader string, size int, to Version) {
	t.Helper()
	var actions []string
	order := p.Order()
	for i, s := range order {
		actions = append(actions, s.Action)
		for _, earlier := range order[:i] {
			if (s.Action == ActionRestart || s.Action != earlier.Action) &&
				!waitsFor(p, s.Name, earlier.Name) {
				t.Errorf("%s: %s does not wait for %s", p.Title, s.Name, earlier.Name)
			}
		}
		isLast := s.Action == ActionRestart && order[i+1].Action != ActionRestart
		if isLast && s.Party != leader || s.Final != (isLast && to.Minor != 6) {
			t.Errorf("%s, led by %s: wrong step %+v", p.Title, leader, s)
		}
	}
	want := strings.Repeat("check ", size) + strings.Repeat(map[int]string{7: "advance "}[to.Minor], size) +
		"backup " + map[int]string{5: "downgrade "}[to.Minor] +
		strings.Repeat("restart ", size) + "compare" + strings.Repeat(" verify", size)
	if got := strings.Join(actions, " "); got != want {
		t.Errorf("%s: got %s, want %s", p.Title, got, want)
	}
}

func TestMixedVersions(t *testing.T) {
	o := healthy(1, "3.7.3", "3.6.16", "3.7.3")
	o.Force = "the plan was closed"
	for to, want := range map[Version]string{
		{7, anyPatch}: "advance-m2 backup-m3 restart-m2!",
		{7, 4}:        "backup-m3 restart-m2! restart-m3 restart-m1",
		{6, anyPatch}: "backup-m3 downgrade-m3 restart-m3 restart-m1!",
	} {
		p, err := New(o, Options{To: to, Local: 3})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, s := range p.Steps[3 : len(p.Steps)-4] {
			got = append(got, s.Name+map[bool]string{true: "!"}[s.Final])
		}
		if strings.Join(got, " ") != want {
			t.Errorf("to %s: got %s, want %s", to, got, want)
		}
	}
}

func TestRefusedDespiteForce(t *testing.T) {
	for want, spoil := range map[string]func(*probe.Answer){
		"every voter answers":   func(a *probe.Answer) { *a = probe.Answer{Err: bytes.ErrTooLarge} },
		"3.6.11 or newer":       func(a *probe.Answer) { a.Version = "3.6.10" },
		"not a version of etcd": func(a *probe.Answer) { a.Version = "3.6.\x1b" },
		"is in progress":        func(a *probe.Answer) { a.Downgrade = "3.5.0" },
	} {
		o := three()
		o.Force = "no time"
		spoil(&o.View.Answers[2])
		_, err := New(o, Options{To: Version{7, anyPatch}})
		if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
}

// A plan was closed after it had enabled the downgrade.
func TestNotReachedInADowngrade(t *testing.T) {
	o := three()
	o.View.Answers[0].Downgrade = "3.5.0"
	_, err := New(o, Options{To: Version{6, anyPatch}})
	if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(fail.AdviceOf(err).String(), planTo+"3.5;") {
		t.Errorf("got %v; %s", err, fail.AdviceOf(err).String())
	}
	o.View.Answers[0].Downgrade = "3.6.0" // etcd ends it by itself
	if _, err := New(o, Options{To: Version{6, anyPatch}}); !errors.Is(err, ErrReached) {
		t.Errorf("at the end of a downgrade: %v", err)
	}
}

func TestBasisIsJudgedAgain(t *testing.T) {
	p, err := New(three(), Options{To: Version{7, 3}})
	if err != nil {
		t.Fatal(err)
	}
	if b, err := BasisOf(p); err != nil || b.Hop != (Hop{Version{6, 16}, Version{7, 3}}) {
		t.Fatalf("got %+v, %v", b, err)
	}
	for old, forged := range map[string]string{
		`"to":"3.7.3"`: `"to":"3.7.3; reboot"`, `"3.6.16"`: `"3.5.30"`, `"from":"3.6.16"`: `"from":"3.7.0"`,
		`"members"`: `"others"`,
	} {
		other := *p
		other.Basis = bytes.ReplaceAll(p.Basis, []byte(old), []byte(forged))
		if _, err := BasisOf(&other); err == nil {
			t.Errorf("a basis with %s was accepted", forged)
		}
	}
}

// m2 wants to restart while something is wrong with one member.
func TestCheckTurn(t *testing.T) {
	corrupt := func(id uint64) []probe.Alarm { return []probe.Alarm{{Member: id, Kind: "CORRUPT"}} }
	for name, spoil := range map[string]func(*probe.Answer){
		"silent":    func(a *probe.Answer) { *a = probe.Answer{Err: bytes.ErrTooLarge} },
		"cut off":   func(a *probe.Answer) { a.Quorum, a.Leader = false, 0 },
		"unapplied": func(a *probe.Answer) { a.Index = 1000 },
		"corrupt":   func(a *probe.Answer) { a.Alarms = corrupt(a.MemberID) },
	} {
		for _, c := range []struct {
			size, spoiled     int
			rollback, allowed bool
		}{
			{3, 2, false, true},
			{3, 3, false, false},
			{3, 3, true, false},
			{5, 3, false, false},
			{5, 3, true, true},
		} {
			o := healthy(1, slices.Repeat([]string{"3.6.16"}, c.size)...)
			spoil(&o.View.Answers[c.spoiled-1])
			cluster, err := membership.Read(o.View)
			if err != nil {
				t.Fatal(err)
			}
			if err := rolling.CheckTurn(cluster, 2, c.rollback); (err == nil) != c.allowed {
				t.Errorf("%s, %+v: %v", name, c, err)
			}
		}
	}
}
