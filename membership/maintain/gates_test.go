package maintain

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

// TestGates: each thing that is wrong closes a gate, and names the way; whether a reason opens it.
func TestGates(t *testing.T) {
	silent := func(v *probe.View, i int) {
		v.Answers[i] = probe.Answer{
			Endpoint: v.Answers[i].Endpoint, Named: uint64(i + 1),
			Err: errors.New("no answer"),
		}
	}
	for name, c := range map[string]struct {
		voters int
		wrong  func(v *probe.View)
		rule   string // "" when all gates are open
		force  bool
	}{
		"nothing":    {3, func(*probe.View) {}, "", false},
		"one member": {1, func(*probe.View) {}, "", false},
		"NOSPACE": {3, func(v *probe.View) {
			v.Answers[1].Alarms = []probe.Alarm{{
				Member: 2,
				Kind:   "NOSPACE",
			}}
		}, "", false},
		"CORRUPT": {3, func(v *probe.View) {
			v.Answers[1].Alarms = []probe.Alarm{{
				Member: 2,
				Kind:   "CORRUPT",
			}}
		}, "CORRUPT of m2", false},
		"no quorum": {3, func(v *probe.View) {
			for i := range v.Answers {
				v.Answers[i].Quorum = false
			}
		}, "quorum", false},
		"another cluster":          {3, func(v *probe.View) { v.Answers[2].ClusterID = 9 }, "agree", false},
		"another leader":           {3, func(v *probe.View) { v.Answers[2].Leader = 3 }, "agree", false},
		"a silent member of three": {3, func(v *probe.View) { silent(v, 2) }, "answers", true},
		"two members":              {2, func(*probe.View) {}, "keeps its quorum without", true},
		"a silent member of five":  {5, func(v *probe.View) { silent(v, 4) }, "answers", true},
		"not applied":              {3, func(v *probe.View) { v.Answers[1].Applied = 900 }, "applied", true},
		"nearly applied":           {3, func(v *probe.View) { v.Answers[1].Applied = 901 }, "", false},
		"far behind": {3, func(v *probe.View) {
			v.Answers[0].Index, v.Answers[0].Applied = 7000,
				7000
		}, "receives the whole database", true},
		"far behind, an old version": {3, func(v *probe.View) {
			v.Answers[0].Index, v.Answers[0].Applied, v.Answers[1].Version = 7000, 7000, "3.6.4"
		}, "receives the whole database", false},
		"an old version by itself": {3, func(v *probe.View) { v.Answers[1].Version = "3.5.22" }, "", false},
		"nobody told of members": {3, func(v *probe.View) {
			for i := range v.Answers {
				v.Answers[i].Members = nil
			}
		}, "known", false},
		"a learner that is silent": {4, func(v *probe.View) {
			for i := range v.Answers {
				v.Answers[i].Members[3].Learner = true
			}
			silent(v, 3)
		}, "receives", true},
		"a learner that has caught up": {4, func(v *probe.View) {
			for i := range v.Answers {
				v.Answers[i].Members[3].Learner = true
			}
		}, "", false},
		"a learner, of an old version": {3, func(v *probe.View) {
			for i := range v.Answers {
				v.Answers[i].Members[2].Learner, v.Answers[i].Version = true, "3.5.22"
			}
		}, "receives", false},
	} {
		t.Run(name, func(t *testing.T) {
			v := cluster(c.voters)
			c.wrong(v)
			gates := GatesOfDefrag(v, PlanDefrag(v, Rule{All: true}), nil)
			if c.rule == "" {
				if len(gates) != 0 {
					t.Errorf("closed: %v", gates)
				}
				return
			}
			if len(gates) == 0 {
				t.Fatal("all are open")
			}
			_, err := membership.PassGates(gates, "", nil)
			if !strings.Contains(fmt.Sprint(err), c.rule) || fail.ExitCode(err) != fail.Unsafe ||
				fail.AdviceOf(err).IsZero() {
				t.Errorf("refused with %v (%d, %q)", err, fail.ExitCode(err), fail.AdviceOf(err).String())
			}
			forced, err := membership.PassGates(gates, "because", nil)
			if (err == nil) != c.force || c.force &&
				(len(forced) == 0 || !strings.Contains(forced[0], "because")) {
				t.Errorf("forced: %v, %v", forced, err)
			}
		})
	}
}

// TestFreeSpace: a disk that is seen has room for what is in use and a tenth more, or its member is not
// defragmented, for any reason given.
func TestFreeSpace(t *testing.T) {
	v := cluster(3)
	d := PlanDefrag(v, Rule{All: true})
	need := int64(110 * mib)
	for name, c := range map[string]struct {
		space  FreeSpace
		narrow string
		unseen string
	}{
		"none is seen": {nil, "", "m2 m3 m1"},
		"enough":       {FreeSpace{1: need, 2: need}, "", "m3"},
		"a byte less": {
			FreeSpace{1: need, 2: need - 1, 3: need},
			"m2 has 110 MiB free for 100 MiB",
			"",
		},
		"of another":            {FreeSpace{9: 0}, "", "m2 m3 m1"},
		"nothing at the leader": {FreeSpace{1: 0}, "m1 has 0 B free for 100 MiB", "m2 m3"},
	} {
		_, err := membership.PassGates(GatesOfDefrag(v, d, c.space), "because", nil)
		if c.narrow == "" && err != nil || c.narrow != "" &&
			(fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), c.narrow)) {
			t.Errorf("%s: %v", name, err)
		}
		if got := strings.Join(c.space.Unseen(d), " "); got != c.unseen {
			t.Errorf("%s: unseen are %q, want %q", name, got, c.unseen)
		}
	}
}

// TestReasonIsForWhatWasKnown: a reason that was given for one member's absence passes nothing that came
// later: with a second one away, the defragmentation of a third would stop the cluster. And that it would is
// said, beside who is away.
func TestReasonIsForWhatWasKnown(t *testing.T) {
	v := cluster(5)
	away := func(i int) {
		v.Answers[i] = probe.Answer{
			Endpoint: v.Answers[i].Endpoint, Named: uint64(i + 1),
			Err: errors.New("no answer"),
		}
	}
	away(4)
	d := PlanDefrag(v, Rule{All: true})
	then := GatesOfDefrag(v, d, nil)
	if _, err := membership.PassGates(then, "m5 is dead", nil); err != nil {
		t.Fatal(err)
	}
	known := membership.KnownGates(GatesOfDefrag(v, d, nil), then)
	if _, err := membership.PassGates(known, "m5 is dead", nil); err != nil {
		t.Errorf("what was known: %v", err)
	}
	away(3)
	_, err := membership.PassGates(membership.KnownGates(GatesOfDefrag(v, d, nil), then), "m5 is dead", nil)
	if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), "m4 does not") ||
		!strings.Contains(err.Error(), "keeps its quorum without the member") {
		t.Errorf("a second member is away: %v", err)
	}
	if strings.Contains(err.Error(), "m5 does not") || strings.Contains(fail.AdviceOf(err).String(), "--force") {
		t.Errorf("refused with %v (%s)", err, fail.AdviceOf(err).String())
	}
}

func TestDisarmGates(t *testing.T) {
	nospace := []Alarm{{Member: 2, Kind: "NOSPACE"}}
	corrupt := []Alarm{{Member: 2, Kind: "CORRUPT"}}
	hashed := func(sums ...uint32) *probe.View {
		v := cluster(3)
		for i, s := range sums {
			v.Answers[i].Hash = &probe.Hash{Revision: 9, Compact: 1, Sum: s}
		}
		return v
	}
	full := cluster(3)
	full.Answers[1].DBSize = full.Answers[1].Quota*9/10 + 1
	unknown := cluster(3)
	for i := range unknown.Answers {
		unknown.Answers[i].Quota = 0
	}
	split := hashed(5, 5, 5)
	split.Answers[0].Revision, split.Answers[1].After.Revision = 50_010, 50_000
	for name, c := range map[string]struct {
		view   *probe.View
		alarms []Alarm
		gate   string
		force  bool
	}{
		"room":              {cluster(3), nospace, "", false},
		"no room":           {full, nospace, "below 90 %", true},
		"quota is not told": {unknown, nospace, "", false},
		"equal":             {hashed(5, 5, 5), corrupt, "", false},
		"one differs":       {hashed(5, 6, 5), corrupt, "hold the same data", false},
		"equal so far":      {split, corrupt, "at revision 50010 after entry 1000", false},
		"one is not known":  {hashed(5, 5), corrupt, "known to be equal", false},
		"no room, corrupt":  {full, corrupt, "known to be equal", false},
	} {
		t.Run(name, func(t *testing.T) {
			gates := GatesOfDisarm(c.view, c.alarms)
			_, err := membership.PassGates(gates, "", nil)
			if (err == nil) != (c.gate == "") || c.gate != "" && !strings.Contains(err.Error(), c.gate) {
				t.Errorf("refused: %v, want %q", err, c.gate)
			}
			if _, err := membership.PassGates(gates, "because", nil); c.gate != "" && (err == nil) != c.force {
				t.Errorf("forced: %v", err)
			}
		})
	}
}
