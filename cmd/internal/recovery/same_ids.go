package recovery

import (
	"cmp"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/probe"
)

// An identity has the IDs of a member. etcd derives both from peer URLs and a token, so several machines have
// the same ones after a start or a restore with etcd's defaults, and after a directory was copied.
type identity struct{ cluster, member string }

// takeSeparate removes the answers of single members that have the IDs of a member with another name. A view
// counts such answers as one.
func takeSeparate(v *probe.View) (rest *probe.View, separate []*probe.Answer) {
	others := *v
	others.Answers = nil
	for i := range v.Answers {
		a := &v.Answers[i]
		hasSameIDs := func(b probe.Answer) bool {
			isEqual := b.Err == nil && b.ClusterID == a.ClusterID && b.MemberID == a.MemberID
			return isEqual && ownName(&b) != "" && ownName(&b) != ownName(a)
		}
		isTaken := func(b *probe.Answer) bool { return ownName(b) == ownName(a) }
		switch {
		case a.Err != nil || len(a.Members) != 1 || !slices.ContainsFunc(v.Answers, hasSameIDs):
			others.Answers = append(others.Answers, *a)
		case !slices.ContainsFunc(separate, isTaken):
			separate = append(separate, a)
		}
	}
	return &others, separate
}

func ownName(a *probe.Answer) string {
	i := slices.IndexFunc(a.Members, func(m probe.Member) bool { return m.ID == a.MemberID })
	if i < 0 {
		return ""
	}
	return a.Members[i].Name
}

// separated returns the masters with IDs that differ wherever the machines do. All other rules can then
// compare IDs. The changed IDs reach no order, since no step removes a cluster's only member.
func separated(masters []Master) []Master {
	machines := machinesByIdentity(masters)
	all := slices.Clone(masters)
	for i, m := range masters {
		all[i].Sides = slices.Clone(m.Sides)
		isAlone := len(m.Disk.Voters) == 1
		for k, side := range m.Sides {
			if !side.isSingle() || len(machines[identity{side.Cluster, side.Members[0].ID}]) < 2 {
				continue
			}
			machine := machineOf(masters, m, side, side.Members[0])
			isAlone = isAlone || machine == m.Host
			all[i].Sides[k] = side.on(machine, masters)
		}
		isShared := len(machines[identity{m.Disk.Cluster, m.Disk.Member}]) > 1
		if isShared && (isAlone || m.hasCopiedDisk()) {
			all[i].separate()
		}
	}
	return all
}

func machinesByIdentity(masters []Master) map[identity][]string {
	all := map[identity][]string{}
	add := func(id identity, machine string) {
		if id.member != "" && machine != "" && !slices.Contains(all[id], machine) {
			all[id] = append(all[id], machine)
		}
	}
	for _, m := range masters {
		add(identity{m.Disk.Cluster, m.Disk.Member}, m.Host)
		for _, side := range m.Sides {
			for _, member := range side.Members {
				add(identity{side.Cluster, member.ID}, machineOf(masters, m, side, member))
			}
		}
	}
	return all
}

// machineOf returns the host of a member that has answered a master. If this run does not reach that host, it
// returns the member's name.
func machineOf(masters []Master, asker Master, side Side, member Member) string {
	hasOwnIDs := func(s Side) bool {
		return s.Cluster == asker.Disk.Cluster && has(s.Members, Member{ID: asker.Disk.Member})
	}
	// An etcd that was not restarted can have another name than its settings.
	isOnlyMatch := count(asker.Sides, hasOwnIDs) == 1
	isOwn := asker.Disk.State == InUse && hasOwnIDs(side) && member.ID == asker.Disk.Member
	if isOwn && (isOnlyMatch || member.Name == asker.Self.Name) {
		return asker.Host
	}
	i := slices.IndexFunc(masters, func(m Master) bool { return member.Name != "" && m.Self.Name == member.Name })
	if i < 0 {
		return member.Name
	}
	return masters[i].Host
}

func (side Side) isSingle() bool { return len(side.Voters) == 1 && len(side.Members) == 1 }

// hasCopiedDisk reports whether the data is that of a member with another name and another address.
func (m Master) hasCopiedDisk() bool {
	entry, isListed := find(m.Disk.Voters, Member{ID: m.Disk.Member})
	return isListed && !entry.is(Member{Name: m.Self.Name, PeerURL: m.Self.PeerURL})
}

func qualified(id, machine string) string { return id + "@" + machine }

// ownCluster returns the ID of the cluster as etcd has it.
func (side Side) ownCluster() string {
	id, _, _ := strings.Cut(side.Cluster, "@")
	return id
}

// distinctName replaces the name of an etcd without settings, which all such machines may have.
func (m Master) distinctName() string {
	if address.IsLoopback(m.Self.PeerURL) {
		return m.Host
	}
	return m.Self.Name
}

// on returns the side of a single member as that of one machine.
func (side Side) on(machine string, masters []Master) Side {
	member := side.Members[0]
	side.listed = side.Voters[0]
	member.ID = qualified(member.ID, machine)
	member.PeerURL = ""
	i := slices.IndexFunc(masters, func(m Master) bool { return m.Host == machine })
	if i >= 0 {
		member.Name = cmp.Or(masters[i].distinctName(), member.Name)
	}
	side.Cluster = qualified(side.Cluster, machine)
	side.Leader = member.ID
	side.Members = []Member{member}
	side.Voters = []Member{{Name: member.Name, ID: member.ID}}
	return side
}

func (m *Master) separate() {
	m.Disk.Cluster = qualified(m.Disk.Cluster, m.Host)
	m.Disk.Member = qualified(m.Disk.Member, m.Host)
	m.Self.ID = m.Disk.Member
	m.Self.Name = m.distinctName()
	if address.IsLoopback(m.Self.PeerURL) {
		m.Self.PeerURL = ""
	}
	if len(m.Disk.Voters) == 1 {
		m.Disk.Voters = []Member{m.Self}
	}
}

// onlyVoter returns the entry of a single member as etcd has it.
func (side Side) onlyVoter() Member { return cmp.Or(side.listed, side.Voters[0]) }

// becomeReachable corrects the peer URL of a single member that others are to join. etcdutl's default is
// localhost.
func (s *scene) becomeReachable(side Side) (Choice, bool) {
	joining := s.absent(side)
	if !side.isSingle() || len(joining) == 0 {
		return Choice{}, false
	}
	listed, name := side.onlyVoter(), side.Members[0].Label()
	isLocal, isSeparate := address.IsLoopback(listed.PeerURL), side.listed != Member{}
	found := "The cluster on " + name + " lists its member at " + listed.PeerURL + ", where no other can join it."
	m := s.masterOf(side.Members[0])
	switch {
	case m == nil:
		return s.elsewhere(found, name), isLocal && slices.ContainsFunc(joining, Member.isOutside)
	case !m.Self.isOutside():
		return withoutAddress(*m), isSeparate
	}
	c := Choice{
		Order: Order{
			Action: Readdress, Member: Member{Name: listed.Name, PeerURL: m.Self.PeerURL},
			Endpoints: side.endpoints(Member{}),
		},
		On: []string{m.Host}, Found: found, Does: "Change that to " + m.Self.PeerURL + ", as its settings have it.",
	}
	return c, (isLocal || isSeparate) && !address.Same(listed.PeerURL, m.Self.PeerURL)
}
