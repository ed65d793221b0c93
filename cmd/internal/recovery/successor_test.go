package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"etcd-steward/internal/probe"
)

// A newMachine is the one that a person gets in place of m3.
type newMachine struct {
	newAddress, newName bool
	// etcd is the state of the package's directory.
	etcd                 probe.DataState
	tls, allLost, noLock bool
}

func allNewMachines() (all []newMachine) {
	for bits := range 1 << 5 {
		for _, etcd := range []probe.DataState{NoData, InUse, Sound} {
			is := func(bit int) bool { return bits>>bit&1 == 1 }
			all = append(all, newMachine{is(0), is(1), etcd, is(2), is(3), is(4)})
		}
	}
	return all
}

// facts returns what the machine finds with the card in place of the master with a number.
func (n newMachine) facts(number int) Master {
	w := newWorld(running, running, dead)
	if n.allLost {
		w = newWorld(dead, dead, dead)
	}
	at := func(i int) string { return fmt.Sprint("10.0.0.", i) }
	for i := range w.voters {
		w.voters[i].PeerURL = "https://" + at(i+1) + ":2380"
	}
	name, ip := fmt.Sprint("m", number), at(number)
	if n.newName {
		name = fmt.Sprint("n", number)
	}
	m := Master{
		Host: name, KitName: name, Blank: true, HasKit: !n.newName, CardUnwritten: true, Store: w.store(),
		Self: w.voters[number-1], Disk: Disk{State: NoData}, PlanStatus: none,
		Packaged: &Disk{State: n.etcd, Dir: "/var/lib/etcd/default", Revision: firstRevision},
	}
	if n.newAddress {
		m.Self, ip = Member{}, at(10+number)
	}
	m.Address, m.Addresses, m.Store.KitHosts = ip, []string{ip}, []string{"m1", "m2", "m3"}
	for _, other := range w.serving() {
		m.Listening = append(m.Listening, other.name)
	}
	if !n.tls {
		m.Sides = w.sides()
	}
	return m
}

// play answers as a person would, and returns all choices up to the one that brings the data.
func (n newMachine) play(t *testing.T) (all []Choice) {
	t.Helper()
	facts, w := []Master{n.facts(3)}, Wishes{HasCard: true, NoLock: n.noLock}
	if n.allLost {
		facts = []Master{n.facts(1), n.facts(2), n.facts(3)}
	}
	for range 4 {
		c := Choose(facts, w)
		all = append(all, c)
		m := &facts[0]
		switch c.Action {
		case AskReplaced:
			w.Move = c.Moves[0]
		case AskMap:
			w.Mapped, w.MapSize, w.Point = true, len(c.Moves), "--map"
		case RestoreKit:
			for _, move := range c.Moves {
				m.Self = Member{Name: move.New, PeerURL: "https://" + move.Address + ":2380"}
			}
			m.Blank, m.Held, m.Packaged, m.CardUnwritten = false, true, nil, false
			m.Sides = newMachine{}.facts(3).Sides
			w.Tried = append(w.Tried, Attempt{RestoreKit, m.Host})
		default:
			return all
		}
	}
	t.Fatalf("%+v: no end after %+v", n, all)
	return nil
}

func TestSuccessor(t *testing.T) {
	t.Parallel()
	for _, n := range allNewMachines() {
		all := n.play(t)
		first, last, m := all[0], all[len(all)-1], n.facts(3)
		isStep := func(c Choice) bool { return c.Action.Weight() > 0 }
		var isRight bool
		switch isMoved := n.newAddress || n.newName; {
		case !n.allLost:
			isHere := hostOf(last.Member.PeerURL) == m.Address
			isRight = last.Action == Rejoin && last.Member.ID == ours+"m3" && isHere &&
				(first.Action == AskReplaced) == n.newAddress && (!n.newAddress || last.Member.Name == m.Host)
		case !isMoved:
			isRight = len(all) == 1 && last.Action == Restore && (len(last.Members) == 1) == n.noLock
		case n.noLock:
			isRight = len(all) == 1 && len(last.ByHand) == 3
		default:
			isRight = first.Action == AskMap && first.Moves[2] == Move{"m3", m.Host, m.Address} && last.Action == Rewind
		}
		i := slices.IndexFunc(all, isStep)
		if i >= 0 && slices.Contains(all[i].Clears, m.Host) != (n.etcd != NoData) {
			isRight = false
		}
		if !isRight {
			t.Errorf("%+v: got %+v", n, all)
		}
	}
}

func TestSuccessorLimits(t *testing.T) {
	t.Parallel()
	mapped := func(old string) Wishes {
		return Wishes{Mapped: true, MapSize: 1, Point: "--map", Move: Move{old, "n3", "10.0.0.13"}}
	}
	withKeys := func(m *Master) { m.Packaged.Revision = 7 }
	withKubeadm := func(m *Master) { m.Packaged, m.HasKubeadm = nil, true }
	wiped, gone := mapped("m3"), mapped("m3")
	wiped.Wiped, gone.Gone = []string{"n3"}, []string{"m1", "m2"}
	for name, c := range map[string]struct {
		differs func(*Master)
		wishes  Wishes
		want    Action
		says    string
	}{
		"a script is told the map":     {want: AskReplaced, says: "steward recover --map m3=n3@10.0.0.13"},
		"that map restores nothing":    {wishes: mapped("m3"), want: RestoreKit},
		"a map of a running member":    {wishes: mapped("m1"), want: Rewind},
		"a map without the others":     {wishes: gone, want: Rewind},
		"a map after the quorum's end": {differs: func(m *Master) { m.Listening = []string{"m1"} }, wishes: mapped("m3"), want: Rewind},
		"a typing error":               {wishes: mapped("m9"), want: Refuse, says: "no dead member named m9"},
		"another machine's address":    {differs: func(m *Master) { m.Addresses = nil }, wishes: mapped("m3"), want: Elsewhere},
		"the package's etcd has keys":  {differs: withKeys, wishes: mapped("m3"), want: AskPackaged, says: "--wiped n3"},
		"those keys are given up":      {differs: withKeys, wishes: wiped, want: RestoreKit},
		"no kit": {
			differs: func(m *Master) { m.Store.KitHosts = []string{"m1"} }, wishes: mapped("m3"), want: Refuse,
			says: "steward tls issue --member n3 --host 10.0.0.13",
		},
		"kubeadm":           {differs: withKubeadm, want: Refuse, says: "kubeadm token create"},
		"kubeadm's address": {differs: withKubeadm, want: Refuse, says: "--apiserver-advertise-address 10.0.0.13"},
		"what kubeadm does not copy": {
			differs: withKubeadm, want: Refuse, says: "the encryption configuration and the audit policy",
		},
		"it was removed, and only its host has a kit": {
			differs: func(m *Master) { m.Store.Members, m.Store.KitHosts = m.Store.Members[:2], []string{"host3"} },
			want:    AskReplaced, says: "--map host3=n3@",
		},
		"it was removed first": {
			differs: func(m *Master) { m.Store.Members = m.Store.Members[:2] }, want: AskReplaced, says: "--map m3=n3@",
		},
	} {
		m := newMachine{newAddress: true, newName: true, etcd: InUse, tls: true}.facts(3)
		if c.differs != nil {
			c.differs(&m)
		}
		got := Choose([]Master{m}, c.wishes)
		words := fmt.Sprint(got.Found, got.Next, got.ByHand)
		if got.Action != c.want || !strings.Contains(words, c.says) {
			t.Errorf("%s: got %s: %s\nwant %s with %q", name, got.Action, words, c.want, c.says)
		}
	}
}

// TestSurvivorNamesTheSuccessor types the command on a master that still runs, as people do first.
func TestSurvivorNamesTheSuccessor(t *testing.T) {
	t.Parallel()
	removed := Wishes{Gone: []string{"m3"}, Tried: []Attempt{{Remove, "m1"}}}
	for name, c := range map[string]struct {
		world    *world
		wishes   Wishes
		wantHint bool
	}{
		"a master is dead":      {newWorld(running, running, dead), Wishes{}, true},
		"--gone has removed it": {newWorld(running, running), removed, true},
		"no master is missing":  {newWorld(running, running), Wishes{}, false},
	} {
		w := c.world
		m := Master{Host: "m1", Self: w.voters[0], Disk: Disk{State: InUse}, Sides: w.sides(), Store: w.store()}
		m.PlanStatus, m.Store.KitHosts = none, []string{"m1", "m2", "m3"}
		got := Choose([]Master{m}, c.wishes)
		if strings.Contains(got.Found, "on the new machine, with --card-file") != c.wantHint {
			t.Errorf("%s: got %s: %s", name, got.Action, got.Found)
		}
	}
}
