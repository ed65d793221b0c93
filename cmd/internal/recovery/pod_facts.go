package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/timeline"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// PeerState is what is found at a member's peer URL.
type PeerState string

// The states. All but the first two are the answers of a `steward member start` that waits.
const (
	Silent  PeerState = "silent"
	Serving PeerState = "running"
	Joining PeerState = "joining"
	Empty   PeerState = "empty"
	HasData PeerState = "not empty"
	// Restoring and Kept tell the others what a person has decided in that member's pod.
	Restoring PeerState = "restoring"
	Kept      PeerState = "kept"
)

// A Peer is another member, as it has answered at its peer URL.
type Peer struct {
	// Name is "" if neither the answer nor a list has it.
	Name, URL string
	State     PeerState
	// Cluster is that of its etcd or its disk. Why is set if it is silent.
	Cluster, Why string
	// Token is the same in two answers only if the member has been empty all the time between them.
	Token string
	// OnlyStored reports that nothing but the store's member list leads to it, and ListsSelf that its etcd
	// lists the asking member's name and peer URL.
	OnlyStored, ListsSelf bool
}

// IsStranger reports whether an etcd is of another installation, for all that the asking member knows.
func (p Peer) IsStranger() bool { return p.State == Serving && p.OnlyStored && !p.ListsSelf }

func (p Peer) label() string { return cmp.Or(p.Name, p.URL) }

func (p Peer) isIn(names []string) bool {
	return slices.Contains(names, p.label()) || slices.Contains(names, p.URL)
}

func describePeers(peers []Peer) string {
	if len(peers) == 0 {
		return "no other member is known"
	}
	var all []string
	for _, peer := range peers {
		state := string(peer.State)
		if peer.State == Serving {
			state += " in cluster " + peer.Cluster
		}
		if peer.Why != "" {
			state += " (" + peer.Why + ")"
		}
		all = append(all, fmt.Sprintf("%s is %s", peer.URL, state))
	}
	return strings.Join(all, "; ")
}

func peerLabels(peers []Peer) (all []string) {
	for _, peer := range peers {
		all = append(all, peer.label())
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// A Pod is a member that `steward member start` stands before.
type Pod struct {
	Master
	// PeerURLs are all of its own.
	PeerURLs []string
	// Peers are all that the settings, the disk, the store or any answer names, in the order of their URLs.
	// Earlier are those of the look before, which has ended before the store was read for this one.
	Peers, Earlier []Peer
	// HasBackups includes those that cannot be used. SetAside reports that the disk has data from before a
	// join.
	HasBackups, SetAside bool
	// HasServed reports that this very pod has started etcd, and has not left the cluster itself since.
	HasServed bool
	// Recorded is the highest revision that the store is known to have had.
	Recorded int64
	Memory   Memory
	Free     int64
	// Minor is the minor version of its etcd, and OthersMinor the lowest of the voters that answer. Each is 0
	// if it is unknown, or does not matter.
	Minor, OthersMinor int64
	// MaxLearners is etcd's setting; 0 stands for its default.
	MaxLearners int
	// Unasked is why running members could not be asked for their quorum.
	Unasked string
	// IsLoginRefused reports that one of them has rejected steward's password or certificate.
	IsLoginRefused bool
	// EndpointProblem is why the configured endpoints cannot rule out a running cluster.
	EndpointProblem string
	// MayFound and MayRestore are the user's permissions. Origin is the store that a copy begins from.
	MayFound, MayRestore bool
	Origin               string
	// StoreURL is that of its own store.
	StoreURL string
	Shell    host.Shell
}

func (p Pod) peersThat(is func(Peer) bool) []Peer {
	return slices.DeleteFunc(slices.Clone(p.Peers), func(peer Peer) bool { return !is(peer) })
}

func (p Pod) peersIn(states ...PeerState) []Peer {
	return p.peersThat(func(peer Peer) bool { return slices.Contains(states, peer.State) })
}

// Without returns the facts as they would be a while after this member's etcd has stopped.
func (p Pod) Without() Pod {
	sides := without(p.Sides, p.Self)
	for i, side := range sides {
		isVoter := func(m Member) bool { return has(side.Voters, m) }
		voters := slices.DeleteFunc(slices.Clone(side.Members), func(m Member) bool { return !isVoter(m) })
		sides[i].Quorum = side.Quorum && len(voters) > len(side.Voters)/2
	}
	if len(sides) == 0 { // what has answered at another URL is this member too
		isOther := func(peer Peer) bool { return peer.State != Serving || peer.Name != p.Self.Name }
		p.Peers = p.peersThat(isOther)
	}
	p.Sides, p.Earlier, p.SetAside, p.Store.Recording = sides, append([]Peer{}, p.Peers...), false, false
	return p
}

// A Wait is a reason for which a member does not start yet.
type Wait string

// These waits end by themselves.
const (
	WaitAgain     Wait = "second-look"
	WaitRecording Wait = "recent-backup"
	WaitTurn      Wait = "other-member"
)

// These waits need a person.
const (
	WaitSettings    Wait = "settings"
	WaitPermission  Wait = "permission"
	WaitStranger    Wait = "other-installation"
	WaitReplaced    Wait = "replaced"
	WaitTwoClusters Wait = "two-clusters"
	WaitDivergence  Wait = "divergence"
	WaitEntry       Wait = "other-entry"
	WaitRemoved     Wait = "removed"
	WaitStake       Wait = "data-at-stake"
	WaitRoom        Wait = "room"
	WaitVersion     Wait = "version"
	WaitQuorum      Wait = "quorum"
	WaitSilent      Wait = "silent-members"
	WaitHistory     Wait = "history"
)

func (w Wait) because(found string, next hint.Text) Choice {
	c := refusal(found, next)
	c.Wait = w
	return c
}

// Memory is what a member keeps on its volume about the clusters that followed its own.
type Memory struct {
	// Cluster is that of the data which the rest is about.
	Cluster string `json:"cluster_id,omitempty"`
	// Seen is a successor that has answered. Stored is the store's last word, which holds while it is silent.
	Seen   string `json:"seen,omitempty"`
	Stored string `json:"stored,omitempty"`
	// Overruled are the clusters against which a person has kept the data.
	Overruled []string `json:"overruled,omitempty"`
}

func (p Pod) memory() Memory {
	if p.Memory.Cluster != p.Disk.Cluster {
		return Memory{Cluster: p.Disk.Cluster}
	}
	return p.Memory
}

// seenAfter returns the running clusters that a restore has put in the place of this disk's. Each is at an
// address of one of its members. It has a revision that only a restore reaches, or the store has the record.
func (p Pod) seenAfter() (later []string) {
	for _, side := range p.ownSides() {
		sharesURL := func(voter Member) bool { return has(side.Voters, Member{PeerURL: voter.PeerURL}) }
		isInPlace := side.Cluster != p.Disk.Cluster && slices.ContainsFunc(p.Disk.Voters, sharesURL)
		if isInPlace && probe.DataReplaces(side.Revision, max(p.Disk.Revision, p.Disk.Reach)) {
			later = append(later, side.Cluster)
		}
	}
	for _, peer := range p.unaskedInPlace() {
		if p.Store.Clusters.Of(peer.Cluster).RestoredTo > max(p.Disk.Revision, p.Disk.Reach) {
			later = append(later, peer.Cluster)
		}
	}
	return later
}

// unaskedInPlace returns the peers that serve another cluster at the address of one of this disk's voters,
// and have not told their revision. A peer port names its cluster without a login.
func (p Pod) unaskedInPlace() []Peer {
	return p.peersThat(func(peer Peer) bool {
		hasTold := func(side Side) bool { return side.Cluster == peer.Cluster && side.Revision > 0 }
		return peer.State == Serving && peer.Cluster != p.Disk.Cluster && !peer.IsStranger() &&
			has(p.Disk.Voters, Member{PeerURL: peer.URL}) && !slices.ContainsFunc(p.Sides, hasTold)
	})
}

// refusingRivals returns those of them that refuse steward's login, and may therefore be a successor.
func (p Pod) refusingRivals() []Peer {
	return slices.DeleteFunc(p.unaskedInPlace(), func(peer Peer) bool {
		return !p.IsLoginRefused || !p.isCurrent(peer.Cluster)
	})
}

// follows reports whether a restore has made this disk's cluster after that of a side.
func (p Pod) follows(side Side) bool {
	return side.Cluster != p.Disk.Cluster && side.Revision > 0 &&
		probe.DataReplaces(p.Disk.Revision, side.Revision)
}

// Remembered returns what the volume is to keep after a choice.
func (p Pod) Remembered(c Choice) Memory {
	if p.Disk.Cluster == "" {
		return p.Memory
	}
	m := p.memory()
	stored := []string{p.Store.Clusters.Judge(p.Disk.data()).Successor}
	if c.Action == Start && c.Use == UseSurvivor {
		others := slices.Concat(m.Overruled, stored, []string{m.Seen, m.Stored})
		for _, peer := range p.peersIn(Serving) {
			others = append(others, peer.Cluster)
		}
		others = slices.DeleteFunc(others, func(id string) bool { return id == "" || id == m.Cluster })
		slices.Sort(others)
		return Memory{Cluster: m.Cluster, Overruled: slices.Compact(others)}
	}
	if p.Store.Clusters.Of(m.Cluster).Relation == timeline.RelationUnknown {
		stored = append(stored, m.Stored)
	}
	m.Seen = m.firstOf(append(p.seenAfter(), m.Seen))
	m.Stored = m.firstOf(stored)
	return m
}

func (m Memory) firstOf(clusters []string) string {
	for _, id := range clusters {
		if id != "" && !slices.Contains(m.Overruled, id) {
			return id
		}
	}
	return ""
}

// successorOf returns the cluster that has replaced one; "" if none is known to have.
func (p Pod) successorOf(cluster string) string {
	if cluster != p.Disk.Cluster {
		return p.Store.Clusters.Judge(timeline.ClusterData{Cluster: cluster}).Successor
	}
	m := p.Remembered(Choice{})
	return m.firstOf([]string{m.Seen, m.Stored})
}

// ownSides returns the sides that are not of another installation. The store can forbid, but never invite.
func (p Pod) ownSides() []Side {
	return slices.DeleteFunc(slices.Clone(p.Sides), func(side Side) bool {
		serves := func(peer Peer) bool { return peer.State == Serving && peer.Cluster == side.Cluster }
		at := p.peersThat(serves)
		isOwn := slices.ContainsFunc(at, func(peer Peer) bool { return !peer.IsStranger() })
		return len(at) > 0 && !isOwn
	})
}

// isCurrent reports whether neither a restore nor a person has put another cluster in the place of one.
func (p Pod) isCurrent(cluster string) bool {
	return p.successorOf(cluster) == "" && !slices.Contains(p.memory().Overruled, cluster)
}

// quorums returns the sides that this member may belong to.
func (p Pod) quorums() []Side {
	isUnfit := func(side Side) bool { return !side.Quorum || !p.isCurrent(side.Cluster) }
	return slices.DeleteFunc(p.ownSides(), isUnfit)
}
