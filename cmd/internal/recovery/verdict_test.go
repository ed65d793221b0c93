package recovery

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fact"
)

// A mishap is what has happened to the data of a life, apart from the states of its machines.
type mishap int

const (
	noMishap      mishap = iota
	emptied              // the members that run have begun anew, under the same ID
	setUpAnew            // the stopped members are of a later cluster with another ID
	setUpAsBefore        // likewise, with the ID of the first cluster that the store had
	unfinished           // a restore has stopped the members
	mishaps
)

// A life is an incident with a past. A client keeps writing, so no cluster is at its first revision.
type life struct {
	states      []state
	mishap      mishap
	wasRestored bool
	// writes are those of a cluster that has begun anew. They can outnumber the stored ones.
	writes int64
}

func randomLife(random *rand.Rand) life {
	l := life{
		states: make([]state, []int{1, 3}[random.IntN(2)]), mishap: mishap(random.IntN(int(mishaps))),
		wasRestored: random.IntN(2) == 0, writes: 2 + random.Int64N(1000),
	}
	for i := range l.states {
		l.states[i] = []state{running, running, stopped, stopped, damaged, wiped, blank}[random.IntN(7)]
	}
	return l
}

func forEachLife(t *testing.T, check func(life) error) {
	t.Helper()
	seed := lab.Seed(t)
	for i := range uint64(1000) {
		l := randomLife(rand.New(rand.NewPCG(seed, i)))
		err := check(l)
		if err != nil {
			t.Fatalf("%+v: %v", l, err)
		}
	}
}

// look returns the facts of all masters, each of which could be read.
func (l life) look() []Master {
	w, first := newWorld(l.states...), earlier
	if !l.wasRestored {
		w.stored, w.replaced, first = 100, nil, ours
	}
	var names []string
	for _, n := range w.nodes {
		names, n.revision = append(names, n.name), w.stored
		switch {
		case l.mishap == emptied && n.state == running:
			n.revision = l.writes
		case l.mishap == setUpAnew && n.state == stopped:
			n.cluster, n.revision = "00000000000000cc", l.writes
		case l.mishap == setUpAsBefore && n.state == stopped:
			n.cluster, n.revision = first, l.writes
		}
	}
	all := w.look(names...)
	for i := range all {
		l.addMishap(&all[i], w.nodes[i], w.hasQuorum())
	}
	return all
}

func (l life) addMishap(m *Master, n *node, hasQuorum bool) {
	switch {
	case l.mishap == emptied && hasQuorum:
		m.Store.Break = true
		if n.state == stopped || n.state == damaged {
			m.Disk.Surplus, m.Disk.SurplusStatus = "it has writes that the cluster lacks", fact.Found(true)
		}
	case (l.mishap == setUpAnew || l.mishap == setUpAsBefore) && n.state == stopped:
		m.Disk.Founded, m.Disk.Written = firstBackup.Add(time.Hour), firstBackup.Add(2*time.Hour)
	case l.mishap == unfinished:
		m.Plan, m.PlanStatus = &Plan{ID: "p", Kind: OtherPlan}, fact.Found(true)
		m.Held = n.state != running
	}
}

var errOutage = errors.New("an outage")

// outages make one fact unreadable.
var outages = map[string]func(*Master){
	"the store": func(m *Master) {
		m.Store = Store{Configured: true, Problem: errOutage.Error(), KitStatus: fact.Failed(errOutage)}
		m.Plan, m.PlanStatus, m.HasKit = nil, fact.Failed(errOutage), false
	},
	"the plan": func(m *Master) { m.Plan, m.PlanStatus = nil, fact.Failed(errOutage) },
	"the kits": func(m *Master) {
		if m.Blank {
			m.Store.KitStatus, m.HasKit = fact.Failed(errOutage), false
		}
	},
	"the further writes": func(m *Master) {
		if m.Disk.Surplus != "" || m.Disk.State == Damaged && len(m.Sides) > 0 && m.Sides[0].Quorum {
			m.Disk.Surplus, m.Disk.SurplusStatus = "", fact.Failed(errOutage)
		}
	},
}

// loss is 0 for a step that gives no data up.
func loss(c Choice) int {
	if c.Loses == "" {
		return 0
	}
	return c.Action.Weight()
}

// TestUnreadLosesNoMore: a fact that cannot be read never leads to a step that loses more, to a success that
// is silent about it, or to the claim that there is no such thing.
func TestUnreadLosesNoMore(t *testing.T) {
	t.Parallel()
	forEachLife(t, func(l life) error {
		informed := Choose(l.look(), Wishes{})
		for name, hide := range outages {
			masters := l.look()
			for i := range masters {
				hide(&masters[i])
			}
			got := Choose(masters, Wishes{})
			isHidden := !reflect.DeepEqual(masters, l.look())
			switch {
			case loss(got) > loss(informed):
				return fmt.Errorf("without %s: %s instead of %s: %s", name, got.Action, informed.Action, got.Found)
			case got.Action == Nothing && isHidden && !strings.Contains(got.Found, errOutage.Error()):
				return fmt.Errorf("without %s, the success is silent: %s", name, got.Found)
			case strings.Contains(got.Found, "no backup"), strings.Contains(got.Found, "no node kit"):
				return fmt.Errorf("without %s: %s", name, got.Found)
			}
		}
		return nil
	})
}

// TestUnreadHealsNothing is the same for healing, which also reads the pause. The zero value is unread.
func TestUnreadHealsNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(damaged, running, running)
	vigil := HealState{Known: w.sides()[0], Free: 1 << 40, Pause: none}
	if got := Heal(w.look("m1")[0], vigil); got.Action != Rejoin {
		t.Fatalf("with all facts: %s: %s", got.Action, got.Found)
	}
	for name, hide := range map[string]func(*Master, *HealState){
		"the pause":          func(_ *Master, v *HealState) { v.Pause = fact.Status{} },
		"the store":          func(m *Master, _ *HealState) { m.Store = Store{} },
		"the plan":           func(m *Master, _ *HealState) { m.PlanStatus = fact.Status{} },
		"the further writes": func(m *Master, _ *HealState) { m.Disk.SurplusStatus = fact.Status{} },
	} {
		m, v := w.look("m1")[0], vigil
		hide(&m, &v)
		if got := Heal(m, v); got.Action != Refuse {
			t.Errorf("without %s: %s: %s", name, got.Action, got.Found)
		}
	}
}

// TestEarlierRestoreRemovesNoQuestion: the bump of a restore long ago makes no later data look replaced.
func TestEarlierRestoreRemovesNoQuestion(t *testing.T) {
	t.Parallel()
	forEachLife(t, func(l life) error {
		l.wasRestored = false
		plain := Choose(l.look(), Wishes{})
		l.wasRestored = true
		got := Choose(l.look(), Wishes{})
		needsPerson := plain.Action.IsQuestion() || plain.Action == Refuse
		isLater := func(m Master) bool { return !m.Disk.Founded.IsZero() }
		switch {
		case needsPerson && (got.Action == Nothing || loss(got) > 0):
			return fmt.Errorf("%s instead of %s: %s", got.Action, plain.Action, got.Found)
		case got.Action == Restore && slices.ContainsFunc(l.look(), isLater):
			return errors.New("a later cluster is passed over: " + got.Found)
		}
		return nil
	})
}

// TestMasterAndPodAgree: neither starts on data that the other takes for replaced, and both start on the
// stored cluster.
func TestMasterAndPodAgree(t *testing.T) {
	t.Parallel()
	seed := lab.Seed(t)
	for i := range uint64(1000) {
		random := rand.New(rand.NewPCG(seed, i))
		w := newWorld(stopped)
		n := w.nodes[0]
		n.cluster = []string{ours, earlier, "00000000000000cc"}[random.IntN(3)]
		n.revision = []int64{2, 500, 900, w.stored, w.stored + bump}[random.IntN(5)]
		m := w.look("m1")[0]
		m.Disk.Written = firstBackup.Add(time.Duration(random.IntN(3)-1) * time.Hour)
		master, pod := Choose([]Master{m}, Wishes{}), AtStart(Pod{Master: m})
		isCurrent := n.cluster == ours && n.revision >= w.stored
		switch {
		case master.Action == Restore && pod.Wait != WaitReplaced,
			pod.Wait == WaitReplaced && master.Action != Restore && master.Action != AskHistory,
			isCurrent && (master.Action != Start || pod.Action != Start):
			t.Fatalf("%+v: the master: %s: %s; the pod: %s: %s", m.Disk, master.Action, master.Found, pod.Action, pod.Found)
		}
	}
}

// TestUnreadPlanRefuses: an open plan may be what has stopped the member.
func TestUnreadPlanRefuses(t *testing.T) {
	t.Parallel()
	m := newWorld(damaged, running, running).look("m1")[0]
	m.PlanStatus = fact.Failed(errOutage)
	if got := Choose([]Master{m}, Wishes{}); got.Action != Refuse {
		t.Errorf("got %s: %s", got.Action, got.Found)
	}
}

// TestStoppedHistories draws stopped members of up to three clusters. The question offers the writes that the
// store lacks, and the name of any member settles it: an answer may be from before its etcd was stopped.
func TestStoppedHistories(t *testing.T) {
	t.Parallel()
	seed, asked := lab.Seed(t), 0
	for i := range uint64(1000) {
		random := rand.New(rand.NewPCG(seed, i))
		w := newWorld(stopped, stopped, stopped)
		newest := w.stored
		for _, n := range w.nodes {
			n.cluster = []string{ours, "00000000000000cc", "00000000000000dd"}[random.IntN(3)]
			if n.revision = w.stored - 2 + random.Int64N(5); n.cluster == ours {
				newest = max(newest, n.revision)
			}
		}
		masters := w.look("m1", "m2", "m3")
		question := Choose(masters, Wishes{})
		if question.Action != AskHistory {
			continue
		}
		asked++
		hasNewest := func(h History) bool {
			return h.Use != UseStore && w.node(h.Use).cluster == ours && w.node(h.Use).revision == newest
		}
		if newest > w.stored && !slices.ContainsFunc(question.Histories, hasNewest) {
			t.Fatalf("%s: revision %d is not among %+v", w, newest, question.Histories)
		}
		for _, n := range w.nodes {
			c := Choose(masters, Wishes{Use: n.name})
			isOfOther := func(host string) bool { return w.node(host).cluster != n.cluster }
			if len(c.On) == 0 || slices.ContainsFunc(c.On, isOfOther) {
				t.Fatalf("%s: --use %s leads to %s on %v: %s", w, n.name, c.Action, c.On, c.Found)
			}
		}
	}
	if asked < 500 {
		t.Errorf("only %d worlds have several histories", asked)
	}
}
