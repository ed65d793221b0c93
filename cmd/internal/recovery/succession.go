package recovery

import (
	"slices"

	"etcd-steward/backup/timeline"
	"etcd-steward/internal/probe"
)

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
