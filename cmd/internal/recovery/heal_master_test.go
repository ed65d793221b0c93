package recovery

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fact"
)

// A night is what the unit on the first master finds.
type night struct {
	name    string
	states  []state
	differs func(*Master, *HealState)
	want    Action
	says    string
}

var (
	oneWiped   = []state{wiped, running, running}
	oneDamaged = []state{damaged, running, running}
)

func vigilOf(w *world) HealState {
	v := HealState{Known: Side{Cluster: ours}, Free: 1 << 30, Pause: none}
	for _, n := range w.nodes {
		v.Known.Members = append(v.Known.Members, Member{Name: n.name, Endpoint: "https://" + n.name + ":2379"})
	}
	return v
}

// beganAnew has the first master run a cluster of its own, with the IDs that it always had.
func beganAnew(m *Master, _ *HealState) {
	split(m, func(own *Side) { own.Voters, own.Leader, own.Revision = own.Voters[:1], own.Voters[0].ID, 300 })
	m.Disk.Revision = 300
}

func newborn(m *Master, v *HealState) {
	beganAnew(m, v)
	v.Newborn = true
}

func interrupted(m *Master, v *HealState) {
	v.Begun, v.Stopped, v.Recent = Order{Action: Rejoin, Member: m.Self}, true, HealingsPerDay
	m.Plan = &Plan{ID: "p", Kind: MemberPlan, Mine: true, Leads: true, Adds: m.Self}
}

func crashingNewborn(m *Master, v *HealState) { m.Disk.Revision, v.Newborn = 300, true }

func unlisted(m *Master, _ *HealState) { m.Sides[0].Voters = m.Sides[0].Voters[1:] }

func unreadable(m *Master, _ *HealState) {
	m.Disk = Disk{State: Damaged, Damage: "junk", SurplusStatus: none}
}

var nights = []night{
	{"nothing wrong", healthy, nil, Nothing, "works"},
	{"empty", oneWiped, nil, Rejoin, "no data"},
	{"damaged", oneDamaged, nil, Rejoin, "torn"},
	{"began anew", healthy, newborn, Rejoin, "start-up objects"},
	{"began anew, and crashes", oneDown, crashingNewborn, Rejoin, "start-up objects"},
	{
		"began anew, and follows the leader", healthy,
		func(_ *Master, v *HealState) { v.Newborn = true }, Rejoin, "start-up",
	},
	{"interrupted", oneWiped, interrupted, Rejoin, "interrupted"},
	{"began anew, and was written to", healthy, beganAnew, Refuse, "several histories"},
	{"sound", oneDown, nil, Refuse, "sound"},
	{"diverged", healthy, func(m *Master, _ *HealState) { outvoted(m) }, Refuse, "neither empty nor damaged"},
	{"a longer log", oneDamaged, func(m *Master, _ *HealState) { m.Disk.Committed = 2 * bump }, Refuse, "goes further"},
	{"other writes", oneDamaged, func(m *Master, _ *HealState) { withSurplus(m) }, Refuse, "several histories"},
	{"nothing readable", oneDamaged, unreadable, Refuse, "Too little"},
	{"removed", oneWiped, unlisted, Refuse, "on purpose"},
	{"restored", oneWiped, func(_ *Master, v *HealState) { v.Known.Cluster = earlier }, Refuse, "no quorum"},
	{"strangers", oneWiped, func(_ *Master, v *HealState) { v.Known.Members = nil }, Refuse, "no quorum"},
	{"no quorum", []state{wiped, running, dead}, nil, Refuse, "no quorum"},
	{"another is down", []state{wiped, running, running, running, dead}, nil, Refuse, "another one is down"},
	{"another joins", oneWiped, func(m *Master, _ *HealState) { m.Sides[0].Learners = []Member{{}} }, Refuse, "joining"},
	{"a break", oneWiped, func(m *Master, _ *HealState) { broken(m) }, Refuse, "several histories"},
	{
		"no store", oneWiped, func(m *Master, _ *HealState) { m.Store = Store{Configured: true, Problem: "down"} },
		Refuse, "cannot be read",
	},
	{"a plan", oneWiped, func(m *Master, _ *HealState) { m.Plan = &Plan{ID: "p", Leads: true} }, Refuse, "p is open"},
	{"foreign", oneWiped, func(m *Master, _ *HealState) { m.Foreign = "k3s" }, Refuse, "k3s"},
	{"never worked", oneWiped, func(_ *Master, v *HealState) { v.Known = Side{} }, Refuse, "has not worked"},
	{"paused", oneWiped, func(_ *Master, v *HealState) { v.Pause = fact.Found(true) }, Refuse, "paused"},
	{"stopped", oneWiped, func(_ *Master, v *HealState) { v.Stopped = true }, Refuse, "stopped"},
	{"not mounted", oneWiped, func(_ *Master, v *HealState) { v.Unmounted = "/data" }, Refuse, "mounted at /data"},
	{"twice today", oneWiped, func(_ *Master, v *HealState) { v.Recent = 2 }, Refuse, "2 times"},
	{"no room", oneDamaged, func(m *Master, _ *HealState) { m.Sides[0].Size = 1 << 30 }, Refuse, "are free"},
}

func (n night) facts() (Master, HealState) {
	w := newWorld(n.states...)
	m, v := w.look("m1")[0], vigilOf(w)
	if n.differs != nil {
		n.differs(&m, &v)
	}
	return m, v
}

func TestHeal(t *testing.T) {
	for _, n := range nights {
		c := Heal(n.facts())
		if c.Action != n.want || !strings.Contains(c.Found, n.says) {
			t.Errorf("%s: got %s (%s), want %s (%s)", n.name, c.Action, c.Found, n.want, n.says)
		}
		if c.Action == Rejoin && (c.Member.Name != "m1" || !slices.Equal(c.On, []string{"m1"}) || c.Reason != "") {
			t.Errorf("%s: %+v changes more than this master, or overrides a gate", n.name, c)
		}
	}
}

// TestStoreOnlyDelaysHealing forges what the store says.
func TestStoreOnlyDelaysHealing(t *testing.T) {
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range 5000 {
		m, v := nights[random.IntN(len(nights))].facts()
		m.Store = NoStore()
		alone := Heal(m, v)
		m.Store = Store{
			State:      fact.Read,
			Configured: true, Revision: random.Int64N(3 * bump), Break: random.IntN(3) == 0,
			Cluster: []string{ours, earlier}[random.IntN(2)], Members: m.Configured[random.IntN(3):],
		}
		if m.Plan == nil && random.IntN(4) == 0 {
			m.Plan = &Plan{Kind: MemberPlan, Mine: true, Leads: true, Adds: m.Configured[random.IntN(3)]}
		}
		c := Heal(m, v)
		isSame := alone.Action == Rejoin && alone.Member == c.Member &&
			slices.Equal(alone.Endpoints, c.Endpoints)
		if c.Action == Rejoin && !isSame {
			t.Fatalf("with %+v it does %+v, and without %+v", m.Store, c, alone)
		}
	}
}
