package recovery

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
)

// runningLists returns the member list of each etcd that runs. One that has started without a quorum serves
// no client, and tells its list only on the peer port.
func (s *scene) runningLists() []Side {
	all := slices.Clone(s.sides)
	for _, m := range s.masters {
		for _, c := range m.Contacts {
			if len(c.Voters) > 0 && s.sideOf(c.Member) == nil {
				all = append(all, Side{Cluster: c.Cluster, Members: []Member{c.Member}, Voters: c.Voters})
			}
		}
	}
	return all
}

// awaits returns the voter that a person has added at a master's address, and that has never started.
func (side Side) awaits(m Master) (Member, bool) {
	i := slices.IndexFunc(side.Voters, func(v Member) bool {
		hasBegun := v.ID == m.Disk.Member && side.Cluster == m.Disk.Cluster
		return v.Name == "" && !hasBegun && m.Self.PeerURL != "" && address.Same(v.PeerURL, m.Self.PeerURL)
	})
	if i < 0 {
		return Member{}, false
	}
	return side.Voters[i], true
}

// startAdded finishes an `etcdctl member add` that has cost a cluster its quorum. Nothing else can change the
// members then, and the new voter's start brings the quorum back without a restore.
func (s *scene) startAdded() (Choice, bool) {
	for _, side := range s.runningLists() {
		for _, m := range s.masters {
			entry, isAwaited := side.awaits(m)
			isWanted := !s.isGone(m.Self) && !s.isGone(entry) && s.Use != UseStore
			switch {
			case !isAwaited || !isWanted || m.Blank || s.tried(StartAdded, m.Host):
			case !s.isChosen(rival{master: &m}):
				return s.startingAdded(side, entry, m), true
			case side.Revision == 0 && m.Disk.State != NoData: // the later rules would wait for that side
				return s.survive(m, s.votersOn(m)), true
			}
		}
	}
	return Choice{}, false
}

func (s *scene) startingAdded(side Side, entry Member, m Master) Choice {
	d, others := m.Disk, list(labels(side.Members))
	found := fmt.Sprintf("%s was added to the cluster on %s, which has no quorum until that member starts.",
		m.Host, others)
	reach := max(d.Revision, d.Reach)
	mayBeAhead := reach == 0 || reach > side.Revision // a revision that is unknown is 0
	isOther := d.Cluster != side.Cluster && !s.supersedes(side, d.data())
	mayHaveKeys := d.State != NoData && reach != firstRevision
	if mayHaveKeys && (mayBeAhead || isOther) && !s.isGivenUp(m.Self) && !s.isChosen(rival{side: &side}) {
		return Choice{
			Order: Order{Action: AskHistory}, Found: found + " Its disk may have writes that the cluster lacks.",
			Histories: []History{s.describe(rival{side: &side}), s.describe(rival{master: &m})},
		}
	}
	c := Choice{
		Order: Order{Action: StartAdded, Member: entry, Members: side.Voters}, On: []string{m.Host},
		Found: found,
		Does:  fmt.Sprintf("Start etcd on %s as that member, with the data of %s.", m.Host, others),
	}
	c.Member.Name = m.Self.Name
	if d.State != NoData {
		c.Loses = fmt.Sprintf("Whatever only %s has stays there, under another name.", d.Dir)
	}
	return c
}

// wasRemoved reports whether another member has just told a master's etcd that its ID was removed.
func (s *scene) wasRemoved(m Master) bool {
	return m.Ended != nil && m.Ended.ID == removedMember && s.tried(Start, m.Host)
}

// hostOf returns how a person finds the machine of a member. One that never started has only a URL.
func hostOf(label string) string {
	u, err := url.Parse(label)
	if err != nil {
		return label
	}
	return cmp.Or(u.Hostname(), label)
}

// refuseOutsiders comes before a restore stops anything. Its plan would refuse members that still answer and
// take no part.
func (s *scene) refuseOutsiders(c Choice, best Master, voters []Member) (Choice, bool) {
	outsiders := slices.DeleteFunc(slices.Clone(voters), func(v Member) bool {
		return !slices.Contains(c.Gone, v.Label()) || s.masterOf(v) != nil || s.told(v).Cluster == ""
	})
	if len(outsiders) == 0 {
		return Choice{}, false
	}
	names := labels(outsiders)
	flags := s.answers(names...)
	if c.Use != "" {
		flags = append(flags, "--use", best.Self.Label())
	}
	return refusal(fmt.Sprintf("%s etcd still runs on %s, which would take no part in the restore.", c.Found, list(names)),
		hint.F("to do everything from here: {steward recover --ssh HOSTS}; or stop etcd on %s, then: {steward recover %s}",
			list(names), flags)), true
}

// answers returns the flags that repeat what the person has said of silent masters, and give up some more.
func (w Wishes) answers(wiped ...string) (flags []string) {
	wiped = slices.DeleteFunc(slices.Concat(w.Wiped, wiped), func(name string) bool {
		return slices.Contains(w.Gone, name)
	})
	slices.Sort(wiped)
	if len(w.Gone) > 0 {
		flags = append(flags, "--gone", joinFlag(w.Gone))
	}
	if len(wiped) > 0 {
		flags = append(flags, "--wiped", joinFlag(slices.Compact(wiped)))
	}
	return flags
}
