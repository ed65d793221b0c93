package recovery

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"etcd-steward/internal/fact"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
)

// A fleet is a cluster without a store, on which a person may have begun a procedure of etcd's manual. Unlike
// in a [world], each disk has a member list of its own.
type fleet struct {
	machines []*machine
	// made counts the IDs that were given out.
	made int
	// isCompacted keeps a comparison from proving anything.
	isCompacted bool
}

type machine struct {
	name  string
	state state
	data
	// isRejected is set once a peer has told etcd that it was removed.
	isRejected bool
	// isMute is for an etcd that has started without a quorum. It answers only on its peer port.
	isMute bool
	former []Member
}

type data struct {
	cluster, member string
	voters          []Member
	removed         []string
	revision        int64
	// writes are the acknowledged ones, by their IDs.
	writes []string
}

// lacks reports whether other data has a write that this has not.
func (d data) lacks(other data) bool {
	return slices.ContainsFunc(other.writes, func(w string) bool { return !slices.Contains(d.writes, w) })
}

// write has a client write to a member, and to all that work with it.
func (s *fleet) write(m *machine, n int64) {
	writes := append(slices.Clone(m.writes), s.newID())
	for _, o := range s.peers(m) {
		o.revision, o.writes = o.revision+n, writes
	}
}

func (m *machine) url() string { return "https://" + m.name + ":2380" }

func (m *machine) hasData() bool {
	return m.state == running || m.state == stopped || m.state == damaged
}

func newFleet(size int) *fleet {
	s := &fleet{}
	for i := range size {
		s.machines = append(s.machines, &machine{name: fmt.Sprint("m", i+1)})
	}
	s.found(s.machines, 100)
	return s
}

func (s *fleet) newID() string {
	s.made++
	return fmt.Sprintf("%016x", s.made)
}

// found starts a new cluster, as a restore does.
func (s *fleet) found(on []*machine, revision int64) {
	for m, d := range s.restored(on, revision) {
		d.writes = m.writes
		m.state, m.data, m.isRejected = running, d, false
	}
}

func (s *fleet) restored(on []*machine, revision int64) map[*machine]data {
	cluster, all := s.newID(), map[*machine]data{}
	var voters []Member
	for _, m := range on {
		voters = append(voters, Member{Name: m.name, PeerURL: m.url(), ID: s.newID()})
	}
	for i, m := range on {
		all[m] = data{cluster: cluster, member: voters[i].ID, voters: voters, revision: revision}
	}
	return all
}

func (s *fleet) where(is func(*machine) bool) []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return !is(m) })
}

func (s *fleet) machine(name string) *machine {
	return s.machines[slices.IndexFunc(s.machines, func(m *machine) bool { return m.name == name })]
}

// peers returns the etcds that run, and work with that of a machine.
func (s *fleet) peers(m *machine) []*machine {
	return s.where(func(o *machine) bool {
		return o.state == running && o.cluster == m.cluster && has(m.voters, Member{ID: o.member}) &&
			has(o.voters, Member{ID: m.member})
	})
}

func (s *fleet) hasQuorum(m *machine) bool {
	return m.state == running && len(s.peers(m)) > len(m.voters)/2
}

// settle is what etcd does by itself.
func (s *fleet) settle() {
	for _, m := range s.machines {
		rejects := func(o *machine) bool {
			return o.state == running && o.cluster == m.cluster && slices.Contains(o.removed, m.member)
		}
		if m.state == running && len(s.where(rejects)) > 0 {
			m.state, m.isRejected = stopped, true
		}
	}
	for _, m := range s.where(s.hasQuorum) {
		m.isMute = false
		for _, o := range s.peers(m) {
			if o.revision > m.revision {
				m.revision, m.writes = o.revision, o.writes
			}
			if len(o.removed) > len(m.removed) {
				m.voters, m.removed = o.voters, o.removed
			}
			m.voters = slices.Clone(m.voters)
			m.voters[slices.IndexFunc(m.voters, Member{ID: o.member}.is)].Name = o.name
		}
	}
}

func (s *fleet) start(m *machine) {
	if m.state == stopped {
		m.state, m.isRejected, m.isMute = running, false, true
	}
}

// changeList replaces the entry at a machine's address, on all that work with a member.
func (s *fleet) changeList(by *machine, old Member, entries ...Member) {
	for _, o := range s.peers(by) {
		if entry, isListed := find(o.voters, old); isListed {
			o.removed = append(slices.Clone(o.removed), entry.ID)
		}
		o.voters = append(slices.DeleteFunc(slices.Clone(o.voters), old.is), entries...)
	}
}

func (s *fleet) join(m, by *machine, id string) {
	m.state, m.data, m.isRejected = running, by.data, false
	m.member = id
}

// procedures return the steps of etcd's manual, for the first machine.
var procedures = []func(s *fleet, random *rand.Rand) []func(){
	func(*fleet, *rand.Rand) []func() { return nil }, forceNewCluster, restoreSnapshot, replaceMember,
}

func stopAll(s *fleet) (steps []func()) {
	for _, m := range s.where(func(m *machine) bool { return m.state == running }) {
		steps = append(steps, func() { m.state = stopped })
	}
	return steps
}

func addMember(s *fleet, first, m *machine) []func() {
	id := s.newID()
	return []func(){
		func() { s.changeList(first, Member{PeerURL: m.url()}, Member{PeerURL: m.url(), ID: id}) },
		func() { first.isMute = true }, // a restart
		func() { m.state, m.data = wiped, data{} },
		func() { s.join(m, first, id) },
	}
}

func forceNewCluster(s *fleet, random *rand.Rand) []func() {
	first := s.machines[0]
	var steps []func()
	if others := s.where(s.hasQuorum); len(others)-1 > len(s.machines)/2 && random.IntN(2) == 0 {
		steps = append(steps, func() { first.state = stopped; s.write(others[1], 5) })
	}
	steps = append(append(steps, stopAll(s)...), func() {
		for _, v := range first.voters[1:] {
			first.removed = append(first.removed, v.ID)
		}
		first.state, first.voters = running, first.voters[:1]
		s.write(first, 10)
	})
	for _, m := range s.machines[1:] {
		if m.state != dead {
			steps = append(steps, addMember(s, first, m)...)
		}
	}
	return steps
}

func restoreSnapshot(s *fleet, random *rand.Rand) []func() {
	alive := s.where(func(m *machine) bool { return m.state != dead })
	steps, all := stopAll(s), s.restored(alive, 100-random.Int64N(2)*50)
	for _, m := range alive {
		steps = append(steps, func() { m.state, m.data = wiped, data{} })
		steps = append(steps, func() { m.state, m.data = stopped, all[m] })
		if random.IntN(2) == 0 {
			steps = append(steps, func() { s.start(m) })
		}
	}
	return steps
}

func replaceMember(s *fleet, _ *rand.Rand) []func() {
	first, last := s.machines[0], s.machines[len(s.machines)-1]
	if first == last || last.state == dead || !s.hasQuorum(first) {
		return nil
	}
	remove := func() { s.changeList(first, Member{PeerURL: last.url()}) }
	return append([]func(){remove}, addMember(s, first, last)...)
}

// randomFleet has an accident, and then some steps of a procedure. The first machine keeps its data.
func randomFleet(random *rand.Rand) *fleet {
	s := newFleet(1 + random.IntN(5))
	s.isCompacted = random.IntN(2) == 0
	for _, m := range s.machines[1:] {
		m.state = []state{running, running, stopped, damaged, wiped, dead, dead}[random.IntN(7)]
		if m.state != running {
			m.revision -= random.Int64N(3)
		}
		if !m.hasData() {
			m.data = data{}
		}
	}
	steps := procedures[random.IntN(len(procedures))](s, random)
	for _, step := range steps[:random.IntN(len(steps)+1)] {
		step()
		s.settle()
	}
	return s
}

func (s *fleet) String() string {
	var all []string
	for _, m := range s.machines {
		var list []string
		for _, v := range m.voters {
			list = append(list, v.Name+"="+strings.TrimLeft(v.ID, "0"))
		}
		state := []string{"running", "stopped", "damaged", "wiped", "blank", "dead"}[m.state]
		all = append(all, fmt.Sprintf("%s %s (mute %v) as %s of %s %v at %d", m.name, state, m.isMute,
			strings.TrimLeft(m.member, "0"), strings.TrimLeft(m.cluster, "0"), list, m.revision))
	}
	return strings.Join(all, "\n")
}

func (s *fleet) sides() []Side {
	all := map[string]Side{}
	for _, m := range s.where(func(m *machine) bool { return m.state == running && !m.isMute }) {
		first := s.peers(m)[0]
		side := all[first.name]
		side.Cluster, side.Voters, side.Quorum = m.cluster, m.voters, s.hasQuorum(m)
		side.Revision = max(side.Revision, m.revision)
		if side.Quorum {
			side.Leader = first.member
		}
		side.Members = append(side.Members, Member{
			Name: m.name, PeerURL: m.url(), ID: m.member, Endpoint: "https://" + m.name + ":2379",
			Committed: uint64(m.revision),
		})
		all[first.name] = side
	}
	var sorted []Side
	for _, name := range slices.Sorted(maps.Keys(all)) {
		sorted = append(sorted, all[name])
	}
	return sorted
}

func (s *fleet) factsOf(m *machine) Master {
	f := Master{
		Host: m.name, Self: Member{Name: m.name, PeerURL: m.url(), ID: m.member}, Running: m.state == running,
		Sides: s.sides(), Store: NoStore(), PlanStatus: none, Former: m.former,
		Disk: Disk{
			State: NoData, Dir: "/var/lib/etcd", Cluster: m.cluster, Member: m.member, Voters: m.voters,
			Revision: m.revision, Reach: m.revision, Index: uint64(m.revision), SurplusStatus: none,
		},
	}
	switch {
	case m.state == running && m.isMute:
		f.Disk.State, f.Disk.Revision, f.Disk.Reach, f.Disk.Index = InUse, 0, 0, 0
	case m.state == running:
		f.Disk.State = InUse
	case m.state == stopped:
		f.Disk.State = Sound
	case m.state == damaged:
		f.Disk.State = Damaged
	}
	if m.state == stopped || m.state == damaged {
		s.compare(m, &f.Disk)
	}
	if m.isRejected {
		f.Ended = &host.Cause{Kind: host.OfSurroundings, ID: host.RemovedMember, Text: "it was removed"}
	}
	for _, o := range s.machines {
		f.Configured = append(f.Configured, Member{Name: o.name, PeerURL: o.url()})
	}
	for _, v := range Voters([]Master{f}) {
		o := s.machine(hostOf(v.PeerURL))
		c := Contact{Member: v, URL: v.PeerURL, Reply: Closed, Reason: "refused"}
		switch {
		case o.state == dead:
			c.Reply = NoReply
		case o.state == running && o.isMute:
			c.Reply, c.Cluster, c.Voters = Greeted, o.cluster, o.voters
		case o.state == running:
			c.Reply = Greeted
		}
		f.Contacts = append(f.Contacts, c)
	}
	return f
}

// compare is what package survivor finds out about a stopped member's disk.
func (s *fleet) compare(m *machine, d *Disk) {
	working := s.where(s.hasQuorum)
	if len(working) == 0 {
		d.SurplusStatus = fact.Failed(errOutage)
		return
	}
	with := working[0]
	isOwn := with.cluster == m.cluster
	switch {
	case with.lacks(m.data) && isOwn && (!s.isCompacted || m.state == damaged):
		d.Surplus, d.SurplusStatus = "it has more", fact.Found(true)
	case with.lacks(m.data):
	case !s.isCompacted, isOwn && has(with.voters, Member{ID: m.member}):
		d.Dispensable = disk.Contained
	}
}
