package maintain

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

const mib = 1 << 20

// cluster is a view of so many voters of which nothing is wrong; the first leads.
func cluster(voters int) *probe.View {
	v := &probe.View{}
	var members []probe.Member
	for i := range voters {
		members = append(members, probe.Member{
			ID: uint64(i + 1), Name: fmt.Sprint("m", i+1),
			ClientURLs: []string{fmt.Sprint("http://m", i+1, ":2379")},
		})
	}
	for i := range voters {
		v.Answers = append(v.Answers, probe.Answer{
			Endpoint: members[i].ClientURLs[0], ClusterID: 7, MemberID: uint64(i + 1), Version: "3.6.16",
			Leader: 1, Term: 2, Index: 1000, Applied: 1000, Revision: 50_000,
			DBSize: 200 * mib, DBInUse: 100 * mib, Quota: 2048 * mib, Quorum: true, Members: members,
		})
	}
	return v
}

func names(d Defrag) (out []string) {
	for _, s := range d.Steps {
		out = append(out, s.Name)
	}
	return out
}

func TestOrder(t *testing.T) {
	v := cluster(5)
	v.Answers[2].DBSize, v.Answers[3].DBSize, v.Answers[0].DBSize = 900*mib, 300*mib, 1000*mib
	v.Answers[4].DBSize = 101 * mib // hardly anything is free
	d := PlanDefrag(v, Rule{})
	if got := names(d); !slices.Equal(got, []string{"m3", "m4", "m2", "m1"}) || !d.MovesLeader || d.Single {
		t.Errorf("%v (%+v)", got, d)
	}
	if len(d.Left) != 1 || d.Left[0].Name != "m5" || !strings.Contains(d.Left[0].Why, "less than 45 %") {
		t.Errorf("left: %+v", d.Left)
	}
	if d := PlanDefrag(v, Rule{All: true}); len(d.Steps) != 5 || !d.Steps[4].Leader {
		t.Errorf("all: %+v", d)
	}
	if d := PlanDefrag(cluster(1), Rule{All: true}); !d.Single || d.MovesLeader {
		t.Errorf("one: %+v", d)
	}
}

func TestRule(t *testing.T) {
	for name, c := range map[string]struct {
		rule Rule
		a    probe.Answer
		want bool
	}{
		"half free":   {Rule{}, probe.Answer{DBSize: 200 * mib, DBInUse: 100 * mib}, true},
		"just enough": {Rule{}, probe.Answer{DBSize: 100 * mib, DBInUse: 54 * mib}, true},
		"too small":   {Rule{}, probe.Answer{DBSize: 99 * mib, DBInUse: 1 * mib}, false},
		"little free": {Rule{}, probe.Answer{DBSize: 100 * mib, DBInUse: 56 * mib}, false},
		"near its quota": {Rule{}, probe.Answer{
			DBSize: 90 * mib, DBInUse: 80 * mib,
			Quota: 100 * mib,
		}, true},
		"near it, nothing free": {Rule{}, probe.Answer{
			DBSize: 90 * mib, DBInUse: 90 * mib,
			Quota: 100 * mib,
		}, false},
		"quota unknown": {Rule{}, probe.Answer{DBSize: 90 * mib, DBInUse: 1 * mib}, false},
		"smaller is asked for": {
			Rule{MinSize: 1 * mib},
			probe.Answer{DBSize: 9 * mib, DBInUse: 1 * mib},
			true,
		},
		"less free is asked for": {
			Rule{MinFree: 0.1},
			probe.Answer{DBSize: 100 * mib, DBInUse: 85 * mib},
			true,
		},
		"all":                     {Rule{All: true}, probe.Answer{DBSize: 1, DBInUse: 1}, true},
		"nonsense is nothing":     {Rule{}, probe.Answer{DBSize: 100 * mib, DBInUse: 900 * mib}, false},
		"nonsense is nothing too": {Rule{}, probe.Answer{DBSize: -1, DBInUse: -9}, false},
	} {
		t.Run(name, func(t *testing.T) {
			v := cluster(1)
			v.Answers[0].DBSize, v.Answers[0].DBInUse, v.Answers[0].Quota = c.a.DBSize, c.a.DBInUse, c.a.Quota
			if d := PlanDefrag(v, c.rule); (len(d.Steps) == 1) != c.want {
				t.Errorf("%+v", d)
			}
		})
	}
}

// TestLearnerIsLeftOut: etcd does not defragment one that is being filled.
func TestLearnerIsLeftOut(t *testing.T) {
	v := cluster(4)
	for i := range v.Answers {
		v.Answers[i].Members[3].Learner = true
	}
	d := PlanDefrag(v, Rule{All: true})
	if len(d.Steps) != 3 || len(d.Left) != 1 || d.Left[0] != (Left{"m4", "it is a learner"}) {
		t.Errorf("%+v", d)
	}
}

// TestDefragProperties: for any view, the leader comes last, no member comes twice, followers come by what
// is free, and each member is either done or left.
func TestDefragProperties(t *testing.T) {
	seed := rand.Uint64()
	if s := os.Getenv("STEWARD_SEED"); s != "" {
		seed, _ = strconv.ParseUint(s, 10, 64)
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 2000 {
		v := cluster(1 + rng.IntN(7))
		for i := range v.Answers {
			a := &v.Answers[i]
			a.DBSize, a.DBInUse, a.Quota = rng.Int64N(1000*mib), rng.Int64N(1000*mib), rng.Int64N(3)*512*mib
			a.Leader = uint64(rng.IntN(2))
			if rng.IntN(6) == 0 {
				v.Answers[i] = probe.Answer{Endpoint: a.Endpoint, Err: errors.New("no answer")}
			}
		}
		d := PlanDefrag(v, Rule{All: rng.IntN(2) == 0})
		if got, want := len(d.Steps)+len(d.Left), len(v.Agreed().Members); got != want {
			t.Fatalf("seed %d: %d of %d members: %+v", seed, got, want, d)
		}
		seen := map[uint64]bool{}
		for i, s := range d.Steps {
			if seen[s.Member] || s.Leader && i != len(d.Steps)-1 || s.Limit < 30e9 {
				t.Fatalf("seed %d: %+v", seed, d.Steps)
			}
			if i > 0 && !s.Leader && d.Steps[i-1].Size-d.Steps[i-1].InUse < s.Size-s.InUse {
				t.Fatalf("seed %d: not by what is free: %+v", seed, d.Steps)
			}
			seen[s.Member] = true
		}
		GatesOfDefrag(v, d, nil)
		PlanNospace(v, rng.Int64N(60_000))
	}
}

func TestCompactPlan(t *testing.T) {
	for name, c := range map[string]struct {
		rule Rule
		by   CompactRule
		want int64
		gate string
		cap  bool
	}{
		"the default":           {by: CompactRule{Keep: DefaultKeep}, want: 40_000},
		"all but the newest":    {by: CompactRule{}, want: 50_000},
		"more than there is":    {by: CompactRule{Keep: 60_000}, want: 0},
		"the log is behind":     {by: CompactRule{Keep: 10, Recorded: 30_000}, want: 30_000, cap: true},
		"the log is far enough": {by: CompactRule{Keep: 10_000, Recorded: 45_000}, want: 40_000},
		"asked for":             {by: CompactRule{Revision: 20_000, Recorded: 45_000}, want: 20_000},
		"asked for, not recorded": {
			by: CompactRule{Revision: 48_000, Recorded: 45_000}, want: 48_000,
			gate: "in the change log",
		},
		"asked for, nothing records": {by: CompactRule{Revision: 48_000}, want: 48_000},
		"in the future": {
			by: CompactRule{Revision: 50_001}, want: 50_001,
			gate: "the revision exists",
		},
	} {
		t.Run(name, func(t *testing.T) {
			p, gates := PlanCompact(cluster(3), c.by)
			if p.Revision != c.want || p.Current != 50_000 || p.Capped != c.cap {
				t.Errorf("%+v, want %d", p, c.want)
			}
			if _, err := membership.PassGates(gates, "", nil); (err == nil) != (c.gate == "") ||
				!strings.Contains(fmt.Sprint(err), c.gate) && c.gate != "" {
				t.Errorf("gates: %v", err)
			}
		})
	}
}

// TestAlarms: each is listed once, however many members report it, and marked if its member is gone.
func TestAlarms(t *testing.T) {
	v := cluster(3)
	for i := range v.Answers {
		v.Answers[i].Alarms = []probe.Alarm{
			{Member: 99, Kind: "NOSPACE"},
			{Member: 2, Kind: "NOSPACE"},
			{Member: 0, Kind: "CORRUPT"},
		}
	}
	got := Alarms(v)
	if len(got) != 3 || got[0].Kind != "CORRUPT" || got[0].Gone || got[1].Member != 99 || !got[1].Gone ||
		got[2].Name != "m2" || got[2].Gone {
		t.Errorf("%+v", got)
	}
}

func TestPrefixes(t *testing.T) {
	keys := []string{"/registry/a", "/registry/pods/d/a", "/registry/pods/d/b", "/registry/z"}
	for i := range 30 {
		keys = append(keys, fmt.Sprintf("flat-%02d", i))
	}
	var got []string
	w := walker{next: []byte{0}}
	for range 100 {
		i := slices.IndexFunc(keys, func(k string) bool { return k >= string(w.next) })
		if i < 0 {
			break
		}
		name, from, end := w.step(keys[i])
		if string(from) > keys[i] || string(end) != "\x00" && string(end) <= keys[i] {
			t.Fatalf("%q: from %q to %q", keys[i], from, end)
		}
		if got = append(got, name); string(end) == "\x00" {
			break
		}
	}
	want := []string{
		"/registry/a", "/registry/pods/", "/registry/z", "flat-00", "flat-01", "flat-02",
		"flat-03", "flat-04", "flat-05", "flat-06", "flat-07", "",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for prefix, want := range map[string]string{"a/": "a0", "a\xff": "b", "\xff\xff": "\x00", "": "\x00"} {
		if got := string(endOf([]byte(prefix))); got != want {
			t.Errorf("end of %q: %q, want %q", prefix, got, want)
		}
	}
	if p := estimate("a/", 100, &pb.RangeResponse{}); p.Bytes != 0 {
		t.Errorf("%+v", p)
	}
}
