package recovery

import (
	"fmt"
	"slices"

	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// Works reports whether a member has a quorum, and the data that most members of its cluster have.
func Works(m Member, sides []Side) bool {
	return slices.ContainsFunc(sides, func(own Side) bool {
		contradicts := func(other Side) bool {
			return other.Cluster == own.Cluster && !other.Has(m) && len(other.Members) >= len(own.Members)
		}
		return own.Quorum && own.Has(m) && !slices.ContainsFunc(sides, contradicts)
	})
}

// proofs are what "whole" means, in the order in which a person should hear of a lack. Each returns what is
// missing. The rival of the store has been settled before: a side that is behind it never gets here.
var proofs = []func(*scene, Side) (lack Choice, isLacking bool){
	(*scene).proveMembers,  // each expected member works on the side
	(*scene).proveOrigin,   // it has not begun in place of other data
	(*scene).proveRestarts, // each one that this run reaches could start again
	(*scene).proveService,  // clients can connect, and health finds nothing critical
	(*scene).provePeers,    // the members reach each other
}

// judge ends a run. It compares the side that is kept with the cluster that the person has, since some
// cluster with a quorum need not be that one.
func (s *scene) judge(side Side) Choice {
	for _, prove := range proofs {
		if lack, isLacking := prove(s, side); isLacking {
			return lack
		}
	}
	return Choice{Order: Order{Action: Nothing}, Found: s.describeWhole(side), Causes: s.alarming()}
}

func (s *scene) proveMembers(side Side) (Choice, bool) {
	absent := s.absent(side)
	isMissing := func(m Member) bool { return s.sideOf(m) == nil || has(side.list(), m) }
	if slices.ContainsFunc(absent, isMissing) {
		return s.lacking(side, absent), true
	}
	names := labels(absent)
	c := s.elsewhere(fmt.Sprintf("The cluster works, but etcd still runs with other data on %s.", list(names)), names...)
	c.Next = hint.F("to make it a member again, %s; or stop and disable etcd there", c.Next)
	return c, len(absent) > 0
}

func (s *scene) proveOrigin(side Side) (Choice, bool) {
	doubted, alarming := s.doubted(side), s.alarming()
	switch {
	case len(doubted) > 0:
		return s.refuseDoubted(doubted), true
	case len(alarming) > 0 && alarming[0].Kind == host.OfMount:
		return refusal("The cluster works, but not on the data of its machine.", removeCause).because(alarming), true
	}
	return refusal("The cluster works, but has never had a key. The store may have more, and cannot be read: "+
		s.store.problem()+".", s.store.repair()), side.Revision == firstRevision && s.store.isUnread()
}

func (s *scene) proveService(Side) (Choice, bool) {
	critical, alarming := s.critical(), s.alarming()
	switch {
	case slices.ContainsFunc(alarming, func(c host.Cause) bool { return c.ID == host.Saturated }):
		return refusal("The cluster has a quorum, but new clients cannot connect.", removeCause).because(alarming), true
	case critical == nil:
		return Choice{}, false
	}
	f := critical.Findings[0]
	c := refusal(fmt.Sprintf("All members work, but health finds %s on %s: %s.", f.Kind, critical.Host, f.Text),
		worstAdvice(*critical)).because(alarming)
	if len(s.Tried) > 0 {
		c.Patience = settlingTime
	}
	if len(s.Tried) > 0 && f.Kind == health.HistoryBreak { // the store's note of a stray etcd must expire
		c.Patience += timeline.LiveGrace
	}
	return c, true
}

// provePeers heeds what any one master has found of another. A leader needs only one direction, so the fault
// can stay hidden until the next election.
func (s *scene) provePeers(side Side) (Choice, bool) {
	for _, m := range s.masters {
		for _, other := range side.Members {
			isFound := func(f health.Finding) bool {
				return f.Kind == health.PeerUnreachable && f.MemberID == other.ID
			}
			isCutOff := slices.ContainsFunc(m.Findings, isFound) || m.reachesNoPeerPort([]Member{other})
			if isCutOff && side.Has(m.Self) && !m.Self.is(other) {
				c := refusal(fmt.Sprintf("The cluster works, but %s does not reach %s at %s.", m.Host, other.Label(),
					other.PeerURL), hint.F("on %s: %s", hostOf(other.Label()), recoverThere))
				if !s.hasReplied(other, Refused) {
					c.Next = hint.F("open that port in the firewall; or %s", c.Next)
				}
				c.Patience = electionTime
				return c.because(s.failedContacts([]Member{other})), true
			}
		}
	}
	return Choice{}, false
}

func (s *scene) proveRestarts(side Side) (Choice, bool) {
	failing := s.where(func(m Master) bool { return m.Obstacle != nil && side.Has(m.Self) })
	found := fmt.Sprintf("The cluster works, but etcd on %s would not start again.", list(hosts(failing)))
	return refusal(found, removeCause).because(ranked(ownCauses(failing))), len(failing) > 0
}

// WholeCluster begins the sentence of [Nothing].
const WholeCluster = "The cluster is whole: "

func (s *scene) describeWhole(side Side) string {
	text := fmt.Sprintf(WholeCluster+"%s, at revision %d.", list(labels(side.Members)), side.Revision)
	young := s.where(func(m Master) bool { return m.Disk.IsYoung && side.Has(m.Self) })
	if side.Revision == firstRevision {
		text += " It is empty, and has never had a key."
		if !s.store.Configured && !side.onlyVoter().isOutside() {
			text += " If this machine is to replace a master, add --card-file with the recovery card."
		}
	} else if len(young) > 0 {
		text += " It is new: it began empty at " + term.Time(young[0].Disk.Founded) + "."
	}
	if len(side.Learners) > 0 {
		text += " Not voting yet: " + list(labels(side.Learners)) + "."
	}
	outside := s.where(func(m Master) bool { return !side.Has(m.Self) })
	if len(outside) > 0 {
		text += " It has no member on " + list(hosts(outside)) + "."
	}
	if len(s.Gone) > 0 && slices.ContainsFunc(s.Tried, func(a Attempt) bool { return a.Action == Remove }) {
		text += s.describeSuccession()
	}
	return text + s.describeRemoved(side) + s.describeUnread()
}

// describeSuccession returns "" without node kits, since a new machine then needs more than the card.
func (s *scene) describeSuccession() string {
	if len(s.store.KitHosts) == 0 {
		return ""
	}
	return " To replace a dead master, type steward recover on the new machine, with --card-file."
}

// describeRemoved names the peers in the settings of a single voter, which force-new-cluster leaves behind.
func (s *scene) describeRemoved(side Side) string {
	m := s.masterOf(side.Members[0])
	if len(side.Voters) != 1 || m == nil {
		return ""
	}
	removed := slices.DeleteFunc(s.withoutGone(m.Configured), side.Has)
	if len(removed) == 0 || len(side.Learners) > 0 {
		return ""
	}
	return fmt.Sprintf(" It is the only voter, although its settings also name %s. To make them members again, "+
		"type this on each.", list(labels(removed)))
}

// absent returns the members that are expected on a side, and are not on it: its own, its former voters,
// those of the masters that this run reaches, and peers that serve other data. A peer that only lingers in
// etcd's settings is not expected.
func (s *scene) absent(side Side) (all []Member) {
	expected := slices.Concat(side.list(), s.formerOf(side))
	for _, m := range s.masters {
		if m.Self != (Member{}) {
			expected = append(expected, m.Self)
		}
	}
	expected = s.withoutGone(expected)
	for _, other := range s.sides {
		// Even a member that is said to be gone must not serve the old cluster.
		if side.isAmong(other.Voters) || slices.ContainsFunc(other.Members, s.isPeer) {
			expected = append(expected, other.Members...)
		}
	}
	for _, m := range expected {
		if !side.Has(m) && !has(all, m) {
			all = append(all, m)
		}
	}
	return all
}

// isAmong reports whether a list has a member of the side.
func (side Side) isAmong(list []Member) bool { return slices.ContainsFunc(list, side.Has) }

// isPeer reports whether etcd's settings or the store name a member.
func (s *scene) isPeer(m Member) bool {
	isConfigured := func(master Master) bool { return has(master.Configured, m) }
	return !s.isGone(m) && (slices.ContainsFunc(s.masters, isConfigured) || has(s.store.Members, m))
}

// formerOf returns the voters that the person's cluster had, and that nobody is known to have removed. Only a
// store lets all of them take part in a restore.
func (s *scene) formerOf(side Side) []Member {
	all := s.remembered()
	for _, m := range s.masters {
		isLeftOut := !s.store.Configured && !has(side.Voters, m.Self)
		switch {
		case side.isSingle() && side.Has(m.Self):
			// A member at localhost never had the peers of its settings, so none of them was removed.
			if address.IsLoopback(side.onlyVoter().PeerURL) && !address.IsLoopback(m.Self.PeerURL) {
				all = append(all, m.Configured...)
			}
		case isLeftOut && m.Disk.Cluster != side.Cluster:
			if side.isAmong(m.Disk.Voters) {
				all = append(all, m.Disk.Voters...)
			}
			// The restore of a file first removes the others, and so shortens the list on the disk.
			if probe.DataReplaces(side.Revision, max(m.Disk.Revision, firstRevision)) {
				all = append(all, m.Configured...)
			}
		}
	}
	return s.distinct(all)
}

// distinct returns each member that may come back once, without the ID that it will lose then.
func (s *scene) distinct(members []Member) (all []Member) {
	for _, m := range s.withoutGone(members) {
		if m.Name != "" && !has(all, Member{Name: m.Name}) {
			all = append(all, Member{Name: m.Name, PeerURL: m.PeerURL})
		}
	}
	return all
}

// addFormerVoters adds the voters that a later look must still expect, although no member list has them.
func (s *scene) addFormerVoters(c Choice) Choice {
	former := s.remembered()
	if s.kept != nil && s.kept.Quorum {
		former = slices.DeleteFunc(s.formerOf(*s.kept), s.kept.Has)
	}
	switch {
	case c.Action == Nothing, s.Mapped:
		former = nil
	case c.Action == Remove:
		former = append(former, c.Member)
	case (c.Action == Survive || c.Action == Rewind) && !s.store.Configured:
		former = append(former, Voters(s.masters)...)
	}
	c.Former = s.distinct(former)
	return c
}

func (s *scene) remembered() []Member {
	all := slices.Clone(s.Former)
	for _, m := range s.masters {
		all = append(all, m.Former...)
	}
	return all
}

// removeGone removes a member that the person does without.
func (s *scene) removeGone(side Side) (Choice, bool) {
	i := slices.IndexFunc(side.list(), func(v Member) bool { return s.isGone(v) && s.sideOf(v) == nil })
	if i < 0 {
		return Choice{}, false
	}
	v := side.list()[i]
	return Choice{
		Order: Order{Action: Remove, Member: v, Endpoints: side.endpoints(v)},
		On:    []string{s.planner().Host}, Found: v.Label() + " is gone.", Does: "Remove it from the cluster.",
	}, true
}

// lacking names the masters that this run does not reach.
func (s *scene) lacking(side Side, missing []Member) Choice {
	names := labels(missing)
	c := s.elsewhere(fmt.Sprintf("The cluster has a quorum, but lacks %s.", list(names)), names...)
	c.Causes = ranked(append(s.alarming(), s.failedContacts(missing)...))
	differing := slices.DeleteFunc(slices.Clone(missing), func(m Member) bool { return s.sideOf(m) == nil })
	if len(differing) > 0 { // what ails the members that work is not the cause
		c.Found += fmt.Sprintf(" The data of %s differs from the others'.", list(labels(differing)))
		c.Causes = s.failedContacts(missing)
	}
	if len(differing) == len(missing) {
		return c
	}
	if !slices.ContainsFunc(missing, s.mayRun) {
		c.Next = hint.F("%s; to do without: {steward recover --gone %s}", c.Next, joinFlag(names))
	} else if !slices.ContainsFunc(missing, s.isAlive) {
		c.Next = hint.F("if etcd runs there, open the network; otherwise %s; if a machine is lost for good: "+
			"{steward recover --gone %s}", c.Next, joinFlag(names))
	}
	if !s.Restored && !slices.ContainsFunc(missing, s.isAlive) {
		c.Found += s.describeSuccession()
	}
	// A master that has taken part in the restore is restarting its kubelet.
	if s.Restored && slices.ContainsFunc(missing, func(m Member) bool { return has(side.Voters, m) }) {
		c.Patience = restartTime
	}
	return c
}

// elsewhere sends the person to other masters, with the answers that those would ask for again.
func (s *scene) elsewhere(found string, names ...string) Choice {
	var flags []string
	switch {
	case s.Use != "" && s.hasQuorum() && len(s.sides) > 1:
		flags = append(flags, "--use", s.Use)
	case s.kept == nil || s.store.Configured:
	case s.Restored, s.isPointRestored, s.isChosen(rival{side: s.kept}): // only a store could tell them
		flags = append(flags, "--use", labels(s.kept.Members)[0])
	}
	said := s.Wishes
	if s.store.Configured {
		said.Gone = nil
	}
	if s.hasQuorum() {
		said.Wiped = nil
	}
	return sendTo(names, found, append(flags, said.answers()...))
}

func sendTo(names []string, found string, flags []string) Choice {
	var machines []string
	for _, name := range names {
		machines = append(machines, hostOf(name))
	}
	next := hint.F("on %s: %s", list(machines), hint.F("{steward recover %s}", flags).Elsewhere())
	return Choice{Order: Order{Action: Elsewhere}, Found: found, Next: next}
}

func withoutAddress(m Master) Choice {
	return refusal("etcd runs separately on several masters, and its settings on "+m.Host+" have only localhost.",
		giveAddress)
}
