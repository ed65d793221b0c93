package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
)

// A world is a cluster after an incident, reduced to what a choice can depend on.
type world struct {
	nodes []*node
	// cluster is the ID of the one that should go on, and voters its member list.
	cluster string
	voters  []Member
	// stored is the store's revision; 0 without a store.
	stored int64
	// replaced are the clusters that the store had before restores.
	replaced []string
}

// A node is a machine.
type node struct {
	name  string
	state state
	// cluster and revision are those of its data.
	cluster  string
	revision int64
}

type state int

const (
	running state = iota
	stopped
	damaged
	wiped
	blank
	dead
)

const (
	ours    = "00000000000000aa"
	earlier = "00000000000000bb" // a restore has replaced it
	bump    = 1_000_000_000
)

// newWorld has one master in each state. All data is equal.
func newWorld(states ...state) *world {
	w := &world{cluster: ours, stored: bump + 100, replaced: []string{earlier}}
	for i, s := range states {
		n := &node{name: fmt.Sprint("m", i+1), state: s, cluster: ours, revision: bump + 100}
		w.nodes, w.voters = append(w.nodes, n), append(w.voters, n.member())
	}
	return w
}

func (n *node) member() Member {
	return Member{Name: n.name, PeerURL: "https://" + n.name + ":2380", ID: n.cluster + n.name}
}

func (n *node) hasData() bool { return n.state == running || n.state == stopped || n.state == damaged }

func (w *world) node(name string) *node {
	return w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.name == name })]
}

func (w *world) serving() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool {
		return n.state != running || n.cluster != w.cluster || !has(w.voters, n.member())
	})
}

func (w *world) hasQuorum() bool { return len(w.serving()) > len(w.voters)/2 }

// settle is raft: with a quorum, all that run get the longest log.
func (w *world) settle() {
	if !w.hasQuorum() {
		return
	}
	byRevision := func(a, b *node) int { return cmp.Compare(a.revision, b.revision) }
	longest := slices.MaxFunc(w.serving(), byRevision)
	for _, n := range w.serving() {
		n.revision = longest.revision
	}
}

func (w *world) sides() []Side {
	if len(w.serving()) == 0 {
		return nil
	}
	s := Side{Cluster: w.cluster, Voters: w.voters, Quorum: w.hasQuorum(), Leader: w.serving()[0].member().ID}
	for _, n := range w.serving() {
		m := n.member()
		m.Endpoint, m.Committed = "https://"+n.name+":2379", uint64(n.revision)
		s.Members, s.Revision = append(s.Members, m), max(s.Revision, n.revision)
	}
	return []Side{s}
}

// look returns the facts of some masters.
func (w *world) look(names ...string) (all []Master) {
	for _, name := range names {
		all = append(all, w.factsOf(w.node(name)))
	}
	return all
}

var (
	none = fact.Found(false)
	// firstBackup is that of the current cluster.
	firstBackup = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
)

func (w *world) store() Store {
	if w.stored == 0 {
		return Store{State: fact.Absent, KitStatus: none}
	}
	s := Store{
		State: fact.Read, Configured: true, Revision: w.stored, Cluster: w.cluster, Timeline: "t",
		Members: w.voters, KitStatus: fact.Found(true),
		Clusters: timeline.Clusters{{
			ID: w.cluster, ClusterVerdict: timeline.ClusterVerdict{Relation: timeline.RelationContinues},
			Since: firstBackup, IsTrusted: true,
		}},
	}
	for _, id := range w.replaced {
		verdict := timeline.ClusterVerdict{Relation: timeline.RelationReplaced, Successor: w.cluster}
		s.Clusters = append(s.Clusters, timeline.StoredCluster{
			ID: id, ClusterVerdict: verdict, Revision: 500,
		})
	}
	return s
}

func (w *world) factsOf(n *node) Master {
	m := Master{
		Host: n.name, Self: Member{Name: n.name, PeerURL: n.member().PeerURL}, Running: n.state == running,
		Sides: w.sides(), Disk: Disk{State: NoData, Dir: "/var/lib/etcd"}, Configured: w.voters,
	}
	m.Store = w.store()
	if n.hasData() {
		m.Disk = Disk{
			State: map[state]probe.DataState{running: InUse, stopped: Sound, damaged: Damaged}[n.state],
			Dir:   m.Disk.Dir, Cluster: n.cluster, Member: n.member().ID, Voters: w.voters,
			Revision: n.revision, Reach: n.revision, Index: uint64(n.revision),
		}
	}
	m.PlanStatus, m.Disk.SurplusStatus = none, none
	if n.state == stopped && n.cluster == w.cluster && w.hasQuorum() {
		m.Disk.Dispensable = disk.Contained
	}
	if n.state == damaged {
		m.Disk.Damage = "a page is torn"
	}
	if n.state == blank {
		m.Blank, m.HasKit, m.Sides, m.Configured = true, true, nil, nil
		for _, other := range w.serving() {
			m.Listening = append(m.Listening, other.name)
		}
	}
	return m
}

// take does what the commands of a step would. It returns an error for a step that etcd would refuse.
func (w *world) take(c Choice) error {
	defer w.settle()
	first := w.node(c.On[0])
	switch c.Action {
	case Start, Stop:
		for _, name := range c.On {
			n := w.node(name)
			if c.Action == Start && (n.state != stopped || n.cluster != w.cluster) {
				return fmt.Errorf("etcd is started on %+v", *n)
			}
			if n.state != damaged {
				n.state = map[Action]state{Start: running, Stop: stopped}[c.Action]
			}
		}
	case RestoreKit:
		first.state = wiped
	case Remove:
		w.voters = slices.DeleteFunc(slices.Clone(w.voters), c.Member.is)
	case Rejoin:
		return w.rejoin(first)
	case Survive, Restore:
		w.restore(c, first)
	default:
		return fmt.Errorf("unexpected step %s", c.Action)
	}
	return nil
}

func (w *world) rejoin(n *node) error {
	w.voters = slices.DeleteFunc(slices.Clone(w.voters), n.member().is)
	if len(w.serving()) != len(w.voters) {
		return fmt.Errorf("%s joins while a voter is down", n.name)
	}
	n.state, n.cluster, n.revision = running, w.cluster, 0
	w.voters = append(w.voters, n.member())
	return nil
}

// restore also plays the other masters, on which the person types the command to join the plan.
func (w *world) restore(c Choice, planner *node) {
	revision := w.stored
	if c.Action == Survive {
		revision = max(revision, planner.revision)
	}
	members := w.voters
	if c.Members != nil {
		members = c.Members
	}
	w.replaced = append(w.replaced, w.cluster)
	w.cluster += "r"
	w.voters = nil
	for _, m := range members {
		n := w.node(m.Name)
		n.state, n.cluster, n.revision = running, w.cluster, revision+bump
		w.voters = append(w.voters, n.member())
	}
	if w.stored > 0 {
		w.stored = revision + bump
	}
}
