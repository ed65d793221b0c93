package cluster

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"etcd-steward/backup/trust"
	"etcd-steward/internal/address"
	"etcd-steward/restore"
)

// NewBasis returns what all machines have in common with the one on which the restore of its own member was
// planned with these options. That member is the first.
func NewBasis(p *restore.Plan, o restore.Options) Basis {
	l := p.Located()
	b := Basis{
		Snapshot: p.Source.ID, Without: o.Point.Without, Through: l.Through(), Token: p.Token, Bump: p.Bump,
		InitialCluster: p.InitialCluster, ServerVersion: o.ServerVersion, ClusterID: p.ClusterID,
		OldClusterID: p.OldClusterID, NewRevision: p.NewRevision, AllowUnsigned: o.Repo.Trust().Override(),
		EtcdVersion: p.Source.EtcdVersion, Size: p.Source.Size, DiskNeed: p.DiskNeed,
		Compacted: l.Snapshot.Database.CompactRevision,
	}
	if l.Rebuilt() {
		b.Revision = l.Revision
	}
	for _, pin := range o.Repo.Trust().Pins() {
		if pin.Roles&trust.Host != 0 && pin.Revoked.IsZero() {
			b.Signers = append(b.Signers, pin.Pin)
		}
	}
	old := l.Members()
	for _, m := range p.Members {
		member := Member{Name: m.Name, PeerURLs: m.PeerURLs}
		for _, was := range old {
			// At another address, the name is that of another machine.
			if was.Name == m.Name && member.HasHost(Member{PeerURLs: was.PeerURLs}.hosts()...) {
				member.ClientURLs = was.ClientURLs
			}
		}
		if m.ID == p.MemberID {
			b.Members = slices.Insert(b.Members, 0, member)
		} else {
			b.Members = append(b.Members, member)
		}
	}
	for _, m := range old {
		b.AddOld(m.Name, m.PeerURLs, m.ClientURLs)
	}
	return b
}

// AddOld adds a member of the lost cluster, unless it is known. A known member that has switched to TLS
// gets its new URLs before the earlier ones.
func (b *Basis) AddOld(name string, peerURLs, clientURLs []string) {
	if slices.ContainsFunc(b.Old, func(m Member) bool { return address.SameSet(m.PeerURLs, peerURLs) }) {
		return
	}
	added := Member{Name: name, PeerURLs: peerURLs, ClientURLs: clientURLs}
	if i := slices.IndexFunc(b.Old, added.differsByTLS); i >= 0 {
		b.Old[i].PeerURLs = slices.Concat(peerURLs, b.Old[i].PeerURLs)
		b.Old[i].ClientURLs = slices.Concat(clientURLs, b.Old[i].ClientURLs)
	} else {
		b.Old = append(b.Old, added)
	}
}

// differsByTLS reports whether two members are the same one before and after `tls enable`. That command
// changes the scheme of a peer URL, and with --safe also its port.
func (m Member) differsByTLS(other Member) bool {
	for _, own := range m.PeerURLs {
		for _, theirs := range other.PeerURLs {
			x, errX := url.Parse(own)
			y, errY := url.Parse(theirs)
			if errX == nil && errY == nil && x.Scheme != y.Scheme && address.SameHost(x, y) &&
				(x.Port() == y.Port() || m.Name != "" && m.Name == other.Name) {
				return true
			}
		}
	}
	return false
}

// Outsiders returns the old members whose machines have no part in the plan, by name or else by URL.
func (b Basis) Outsiders() (names []string) {
	for _, old := range b.Old {
		here := func(m Member) bool {
			return m.differsByTLS(old) ||
				slices.ContainsFunc(m.PeerURLs, func(u string) bool { return address.In(old.PeerURLs, u) })
		}
		if !slices.ContainsFunc(b.Members, here) {
			names = append(names, cmp.Or(old.Name, strings.Join(old.PeerURLs, ",")))
		}
	}
	return names
}

// CouldReturn reports whether so many old members would be a quorum of the lost cluster.
func (b Basis) CouldReturn(names []string) bool { return len(names) > len(b.Old)/2 }

// OldURLs returns all URLs of the lost cluster's members.
func (b Basis) OldURLs() (all []string) {
	for _, m := range b.Old {
		all = slices.Concat(all, m.PeerURLs, m.ClientURLs)
	}
	return all
}

// OtherAPIServers returns the addresses of API servers that have a lease in the backup and belong to no
// member. It returns none if no lease has a member's address: then the two use different networks or names.
func (b Basis) OtherAPIServers() []string {
	if b.Trial == nil {
		return nil
	}
	others := b.foreignServers(b.Trial.MasterLeases)
	if len(others) == len(b.Trial.MasterLeases) {
		return nil
	}
	return others
}

// Unfenced returns the old members that no step stops if the plan continues without some parties.
func (b Basis) Unfenced(late []string) []string {
	rest := b
	rest.Members = slices.DeleteFunc(slices.Clone(b.Members),
		func(m Member) bool { return slices.Contains(late, b.Party(m)) })
	return rest.Outsiders()
}

// UnfencedMasters returns the masters whose control plane may run during the restore: those that are late or
// left out, and API servers on other machines. servers are the addresses of the backup's API servers.
func (b Basis) UnfencedMasters(late, servers []string) []string {
	others := b.foreignServers(servers)
	if len(others) == len(servers) && len(servers) <= len(b.Members) {
		others = nil // the members' own, on another network
	}
	return slices.Concat(late, b.Outsiders(), others)
}

// foreignServers returns the addresses that belong to no member.
func (b Basis) foreignServers(servers []string) []string {
	return slices.DeleteFunc(slices.Clone(servers), func(at string) bool {
		return slices.ContainsFunc(slices.Concat(b.Members, b.Old),
			func(m Member) bool { return m.HasHost(at) })
	})
}
