package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// byProgress returns the masters with the longest log first, by raft's rule.
func byProgress(masters []Master) []Master {
	sorted := slices.Clone(masters)
	slices.SortStableFunc(sorted, func(a, b Master) int {
		return cmp.Or(cmp.Compare(b.Disk.Term, a.Disk.Term), cmp.Compare(b.Disk.Index, a.Disk.Index),
			cmp.Compare(a.Disk.harm(), b.Disk.harm()))
	})
	return sorted
}

// harm ranks a sound disk before a damaged one with the same log.
func (d Disk) harm() int {
	if d.State == Damaged {
		return 1
	}
	return 0
}

func joinFlag(names []string) string { return strings.Join(names, ",") }

// regainQuorum starts what can be started. If that cannot be enough, it restores the best data that is left.
func (s *scene) regainQuorum() Choice {
	if s.Restored {
		c := refusal("The restored cluster has no quorum.", hint.F("on each master: %s", doctorThere))
		c.Patience = settlingTime
		return c
	}
	if c, applies := s.startAdded(); applies {
		return c
	}
	kept, ask := s.settle(s.stoppedRivals(), "No cluster works, and the data that is left has several histories.")
	if ask != nil {
		return *ask
	}
	cluster, voters := s.store.Cluster, s.votersOf(s.store.Cluster)
	if kept.master != nil {
		cluster, voters = kept.master.Disk.Cluster, s.votersOf(kept.master.Disk.Cluster)
	}
	disks := byProgress(s.where(func(m Master) bool {
		isOfCluster := m.Disk.Cluster == "" || m.Disk.Cluster == cluster
		isUsable := (m.Disk.State != NotChecked && !s.wasRemoved(m)) || s.isChosen(rival{master: &m})
		return m.Disk.State != NoData && isUsable && isOfCluster && !s.isGone(m.Self)
	}))
	switch {
	case len(disks) > 0 && disks[0].NewPeerURL != "":
		return readdressing(disks[0])
	case slices.ContainsFunc(disks, func(m Master) bool { return m.Moved }):
		return s.move(disks, voters)
	case len(disks) > 0 && s.tried(Stop, disks[0].Host):
		return s.takeBest(disks, voters)
	}
	c, applies := s.regain(cluster, voters, disks)
	if applies {
		return c
	}
	return s.takeBest(disks, voters)
}

// stoppedRivals returns one history for each cluster that nothing has replaced, or only the disk that a
// person has named. If there are several, the store does not stand for a disk of its cluster with more.
func (s *scene) stoppedRivals() (all []rival) {
	if s.store.Revision > 0 {
		all = append(all, rival{})
	}
	var beyondStore []rival
	clusters := []string{s.store.Cluster}
	for _, m := range byProgress(s.masters) {
		d := m.Disk
		mayGoFurther := d.Reach > s.store.Revision || d.Reach == 0
		switch {
		case d.State == NoData, d.Cluster == "", d.Revision == firstRevision && len(all) > 0:
		case s.Use != "" && s.Use == m.Self.Label():
			return []rival{{master: &m}}
		case s.isReplaced(d):
		case !slices.Contains(clusters, d.Cluster):
			all = append(all, rival{master: &m})
			clusters = append(clusters, d.Cluster)
		case d.Cluster == s.store.Cluster && beyondStore == nil && mayGoFurther:
			beyondStore = []rival{{master: &m}}
		}
	}
	switch len(all) {
	case 0:
		return []rival{{}}
	case 1:
		return all
	}
	return append(all, beyondStore...)
}

// regain returns how the quorum can come back without a restore, or why that is not yet ruled out.
func (s *scene) regain(cluster string, voters []Member, disks []Master) (Choice, bool) {
	var running, silent []Member
	for _, v := range voters {
		side, m := s.sideOf(v), s.masterOf(v)
		switch {
		case m == nil && s.isGivenUp(v) && s.Use != "": // the person has preferred other data
		case side != nil && (cluster == "" || side.Cluster == cluster):
			running = append(running, v)
		case m != nil && m.Disk.State == InUse && m.Disk.Cluster == cluster:
			running = append(running, v)
		case side == nil && m == nil && !s.isGivenUp(v):
			silent = append(silent, v)
		}
	}
	stopped := slices.DeleteFunc(slices.Clone(disks), func(m Master) bool {
		isOwn := has(voters, m.Self) && s.mayPrecede(m.Disk, disks[0].Disk)
		return m.Disk.State != Sound || !isOwn || s.tried(Start, m.Host) || s.wouldFailAgain(m)
	})
	strangers := s.strangers(silent, cluster)
	if len(strangers) > 0 && len(disks) > 0 && !s.insistsOn(disks) {
		return s.refuseStrangers(strangers), true
	}
	quorum := len(voters)/2 + 1
	mayRegain := len(running)+len(stopped)+len(silent) >= quorum
	gaveNoSign := func(m Member) bool { return !s.isAlive(m) }
	alive := slices.Concat(running, slices.DeleteFunc(slices.Clone(silent), gaveNoSign))
	switch {
	case len(stopped) > 0 && mayRegain && s.cannotConfirm(stopped):
		return refusal(fmt.Sprintf("etcd is not running on %s. Only the store could tell whether the cluster was "+
			"restored without it, and that cannot be read: %s.", list(hosts(stopped)), s.store.problem()),
			hint.F("repair the store, and type this again; if it was not, start etcd as %s says", doctorThere)), true
	case len(stopped) > 0 && mayRegain && !s.isBehindStore(disks):
		return s.starting(stopped), true
	case len(voters) > 0 && len(alive) >= quorum && !s.insistsOn(disks):
		return s.leaderless(alive, disks), true
	case len(silent) > 0 && s.store.Recording && len(running) > 0 && s.isBehindStore(disks):
		c := refusal("The other masters are storing newer changes, so they have a quorum, and this one is cut off.",
			hint.F("check this machine's network; then: {steward health}"))
		return c.because(s.failedContacts(silent)), true
	case len(silent) > 0:
		return s.withSilent(silent, disks, mayRegain), true
	}
	return Choice{}, false
}

// insistsOn reports whether a flag has chosen the store, or one of some disks.
func (s *scene) insistsOn(disks []Master) bool {
	isChosen := func(m Master) bool { return s.isChosen(rival{master: &m}) }
	return s.Insists && (s.isChosen(rival{}) || slices.ContainsFunc(disks, isChosen))
}

// cannotConfirm reports whether nothing shows that stopped members are of today's cluster.
func (s *scene) cannotConfirm(stopped []Master) bool {
	isHeld := slices.ContainsFunc(stopped, func(m Master) bool { return m.Held })
	return s.store.isUnread() && (isHeld || len(s.sides) == 0)
}

// isBehindStore reports whether the store certainly has writes that no known member has. Starting those
// members could then make a quorum that lacks them.
func (s *scene) isBehindStore(disks []Master) bool {
	reaches := func(m Master) bool {
		standing := probe.DiskAgainstStore(m.Disk.Reach, s.store.Revision, probe.ContentNotCompared)
		return m.Disk.State != Damaged && standing != probe.DiskBehind
	}
	answers := func(side Side) bool { return side.Revision >= s.store.Revision }
	return !slices.ContainsFunc(disks, reaches) && !slices.ContainsFunc(s.sides, answers)
}

// takeBest restores the disk that goes furthest, or else the store. `restore survivor` compares the two.
func (s *scene) takeBest(disks []Master, voters []Member) Choice {
	further := s.answersFurther(disks)
	if further != nil && s.Use == "" {
		return s.leaveTo([]string{further.Label()}, "The quorum is lost, and "+further.Label()+" has the newest data.")
	}
	if len(disks) == 0 || (s.Use == UseStore && s.store.Revision > 0) {
		return s.restore(voters)
	}
	best := disks[0]
	i := slices.IndexFunc(disks, func(m Master) bool { return m.Self.Label() == s.Use })
	if i >= 0 {
		best = disks[i]
	}
	isSalvaged := best.Disk.State == Damaged && s.tried(Survive, best.Host)
	if !isSalvaged || s.isChosen(rival{master: &best}) {
		return s.survive(best, voters)
	}
	// It has shown a salvage, which only a person can accept.
	ask := Choice{
		Order: Order{Action: AskHistory}, Found: "The newest data is damaged, and a salvage is not proven.",
		Histories: []History{s.describe(rival{master: &best})},
	}
	for i := range disks {
		if disks[i].Host != best.Host {
			ask.Histories = append(ask.Histories, s.describe(rival{master: &disks[i]}))
		}
	}
	if s.store.Revision > 0 {
		ask.Histories = append(ask.Histories, s.describe(rival{}))
	}
	return ask
}

// answersFurther returns a member out of this run's reach that is ahead of all its disks; nil if none is.
func (s *scene) answersFurther(disks []Master) (furthest *Member) {
	for _, side := range s.sides {
		isCurrent := s.store.Revision == 0 || side.Cluster == s.store.Cluster
		for i, m := range side.Members {
			isAhead := !slices.ContainsFunc(disks, func(d Master) bool { return d.Disk.Index >= m.Committed })
			isFurthest := furthest == nil || m.Committed > furthest.Committed
			if isCurrent && isAhead && isFurthest && s.masterOf(m) == nil && !s.isGivenUp(m) {
				furthest = &side.Members[i]
			}
		}
	}
	return furthest
}

func (s *scene) votersOn(m Master) []Member {
	if len(m.Disk.Voters) > 0 {
		return m.Disk.Voters
	}
	return Voters(s.masters)
}

// surviveOn restores from a side that the person has chosen although it has no quorum.
func (s *scene) surviveOn(side Side) Choice {
	for _, m := range byProgress(s.masters) {
		if has(side.Members, m.Self) {
			return s.survive(m, side.Voters)
		}
	}
	name := side.Members[0].Label()
	c := s.elsewhere("That history is on "+name+".", name)
	c.Next = hint.F("on %s: %s", name, hint.F("{steward recover --use %s}", name).Elsewhere())
	return c
}

// survive restores all masters from the disk of one.
func (s *scene) survive(m Master, voters []Member) Choice {
	c := Choice{
		Order: s.restoring(Survive, m, voters), On: []string{m.Host},
		Found: fmt.Sprintf("The best disk that is left is that of %s.", m.Host),
		Does:  "Restore " + s.participants(m, voters) + " from it, or from the store if that goes further.",
		Loses: "Writes that only the lost disks had are lost. Every data directory is kept under another name.",
	}
	if !s.store.Configured {
		c.Does = "Restore " + m.Host + " from it. The other masters join afterwards."
	}
	if m.Running {
		c.Does += " etcd on " + m.Host + " is stopped first, to read its disk."
	}
	side := s.sideOf(m.Self)
	switch {
	case s.isChosen(rival{master: &m}), side != nil && s.isChosen(rival{side: side}):
		c.Use, c.Reason, c.StopFirst = UseSurvivor, "a person has chosen this history", true
	case m.Disk.State == Sound && len(voters) == 1:
		c.Reason = "the only member does not start, or lacks stored writes"
		c = c.because(appendCause(nil, m, m.Ended))
	}
	return c
}

// restoring returns the order for a plan without the masters that are gone.
func (s *scene) restoring(a Action, planner Master, voters []Member) Order {
	o := Order{Action: a}
	staying := s.withoutGone(voters)
	if !s.store.Configured || s.NoLock { // no other machine can take part in the plan
		staying = []Member{planner.Self}
	}
	for _, v := range voters {
		if !has(staying, v) {
			o.Gone = append(o.Gone, v.Label())
		}
	}
	if len(o.Gone) > 0 {
		o.Members = staying
	}
	return o
}

func (s *scene) participants(planner Master, voters []Member) string {
	if s.NoLock && len(s.withoutGone(voters)) > 1 {
		return planner.Host + " (the store has no lock, so the other masters join afterwards)"
	}
	return cmp.Or(list(labels(s.withoutGone(voters))), planner.Host)
}

// restore takes the store's newest point.
func (s *scene) restore(voters []Member) Choice {
	found := "No master has data that can be used."
	if s.store.State == fact.Absent {
		return s.refuseWithoutBackup(found)
	}
	m := s.planner()
	if len(voters) > 0 && !has(voters, m.Self) {
		return refusal(fmt.Sprintf("%s has the address of no member of the backups (%s).", m.Host, list(labels(voters))),
			hint.F("type it on a master; or give the members new addresses: {steward recover --map %s}",
				"OLD="+m.Host+"@IP"))
	}
	c := Choice{
		Order: s.restoring(Restore, m, voters), On: []string{m.Host}, Found: found,
		Does:   "Restore " + s.participants(m, voters) + " from the store.",
		Loses:  "Writes that had not reached the store are lost. Every data directory is kept under another name.",
		Causes: s.doubts(),
	}
	if s.Use == UseStore {
		c.Found, c.Timeline = "You have chosen the store's history.", s.store.Timeline
	}
	return c
}

func readdressing(m Master) Choice {
	return Choice{
		Order: Order{Action: Readdress, Member: Member{Name: m.Self.Name, PeerURL: m.NewPeerURL}},
		On:    []string{m.Host}, Found: m.Host + " has a new address, and etcd still listens on the old one.",
		Does: "Put the new one into its settings and certificates, and start it.",
	}
}

// move restores a cluster whose members cannot find each other, since their list has their old addresses.
func (s *scene) move(disks []Master, voters []Member) Choice {
	const found = "The masters have new addresses, and the member list has the old ones."
	best := disks[0]
	isReached := func(name string) bool { return s.masterOf(Member{Name: name}) != nil }
	running := slices.DeleteFunc(slices.Clone(best.Listening), isReached)
	if !s.store.Configured && len(running) > 0 {
		return refusal(found+" Without a store, the masters cannot share a plan.",
			hint.F("name all masters: {steward recover --ssh %s}; or stop etcd on %s, and type this again here",
				joinFlag(labels(voters)), list(running)))
	}
	var members []Member
	for _, v := range s.withoutGone(voters) {
		now, known := find(best.Configured, Member{Name: v.Name})
		m := s.masterOf(v)
		if m != nil {
			now, known = m.Self, true
		}
		if !known {
			return refusal(found+" This machine does not know that of "+v.Label()+".",
				hint.F("name all masters: {steward recover --ssh %s}", joinFlag(labels(voters))))
		}
		members = append(members, Member{Name: now.Name, PeerURL: now.PeerURL})
	}
	c := s.survive(best, voters)
	c.Found = found
	if c.Action == Survive && s.store.Configured {
		c.Members = members
	}
	if c.Action == Survive && best.Disk.State != Damaged {
		c.Gone, c.Reason, c.StopFirst = labels(voters), "the members have new addresses", true
	}
	return c
}
