package recovery

import (
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// leaderless is for members that run, are enough for a quorum, and show none here.
func (s *scene) leaderless(alive []Member, disks []Master) Choice {
	causes := s.causes(alive)
	next := hint.F("for the reason, on each of them: %s; %s", doctorThere, stopFirst)
	if len(causes) > 0 && causes[0].Rank < host.RankOther {
		next = removeCause
	}
	isCurable := len(causes) == 0 || causes[0].Rank >= host.RankOther || s.mayEndWithNewData(causes[0])
	if len(disks) > 0 && isCurable && !s.isOvertaken(disks[0]) {
		next = hint.F("%s; to restore all from one disk: {steward recover --use %s}", next, disks[0].Self.Label())
	}
	found := fmt.Sprintf("etcd runs on enough masters (%s), but %s.", list(labels(alive)), s.describeStall(alive))
	return refusal(found, next).waitingFor(causes)
}

// describeStall blames a missing leader only if a member has said so.
func (s *scene) describeStall(alive []Member) string {
	hasRefused := func(m Member) bool { return s.sideOf(m) == nil && s.hasReplied(m, Refused) }
	isElecting := func(c host.Cause) bool { return c.ID == "elections-fail" }
	switch {
	case slices.ContainsFunc(alive, hasRefused):
		return "cannot be asked"
	case slices.ContainsFunc(s.sides, func(side Side) bool { return side.Leader == "" }),
		slices.ContainsFunc(ownCauses(s.masters), isElecting):
		return "has no leader"
	}
	return "serves no request"
}

// intact returns the silent members that have their data. A member that has given a sign of life has some.
func (s *scene) intact(silent []Member) []Member {
	return slices.DeleteFunc(slices.Clone(silent), func(m Member) bool {
		return !s.isAlive(m) && !slices.Contains(s.Intact, m.Label())
	})
}

// askSilent asks about members that may be dead or merely silent, until one is known to have its data.
func (s *scene) askSilent(silent []Member, found string) Choice {
	names, intact := labels(silent), s.intact(silent)
	runsHere := slices.ContainsFunc(s.masters, func(m Master) bool { return m.Disk.State == InUse })
	switch others := labels(intact); {
	case runsHere && slices.ContainsFunc(intact, s.mayRun): // there, the same rule would send the person back
		return refusal(fmt.Sprintf("%s %s cannot be asked from here.", found, list(others)),
			hint.F("repair the network, or start what is off, and type this command again; to compare all disks: "+
				"%s; to give up the data there: {steward recover %s}", s.onAllMasters(), s.answers(others...)),
		).because(s.causes(intact))
	case len(intact) > 0 && s.hasQuorum(): // that master may be waiting for this one in turn
		c := s.leaveTo(others, fmt.Sprintf("%s So %s must come back first.", found, list(others)))
		return c.because(s.failedContacts(intact))
	case len(intact) > 0:
		c := s.elsewhere(fmt.Sprintf("%s The data on %s can bring it back without a loss.", found, list(others)), others...)
		c.Causes = s.failedContacts(intact)
		return c
	}
	found += " No answer comes from " + list(names) + "."
	for _, m := range silent {
		if m.Name == "" && m.PeerURL != "" {
			found += fmt.Sprintf(" That one was added, and has never started: if %s is a master, type this there.",
				hostOf(m.PeerURL))
		}
	}
	// That answer has no flag, so the hint is what would follow it.
	answered := *s
	answered.Intact = slices.Concat(s.Intact, names)
	ifIntact := s.elsewhere("", names...)
	if then, _ := answered.diagnose(); !then.Next.IsZero() {
		ifIntact = then
	}
	return Choice{
		Order: Order{Action: AskSilent}, Silent: names, Causes: s.causes(silent), Found: found,
		Next: hint.F("if etcd runs there, open its ports in the firewall; if all of them still have etcd's data, %s; "+
			"if some have lost it, and will take part as empty machines, name those: {steward recover %s}; "+
			"to do without some, name those: {steward recover --gone %s}",
			ifIntact.Next, s.answers(names...), joinFlag(slices.Concat(s.Gone, names))),
	}
}

// told returns the member list that a member's peer port has told; the zero value if it has told none.
func (s *scene) told(m Member) Side {
	for _, side := range s.runningLists() {
		if side.Has(m) {
			return side
		}
	}
	return Side{}
}

// strangers returns the silent members at whose address an etcd of another cluster runs.
func (s *scene) strangers(silent []Member, cluster string) []Member {
	return slices.DeleteFunc(slices.Clone(silent), func(m Member) bool {
		told := s.told(m).Cluster
		return told == "" || cluster == "" || told == cluster
	})
}

// refuseStrangers is for two histories, of which this run sees only one.
func (s *scene) refuseStrangers(strangers []Member) Choice {
	names := labels(strangers)
	found := fmt.Sprintf("The cluster has no quorum. etcd on %s has the data of another cluster, as after a restore "+
		"by hand.", list(names))
	return refusal(found, hint.F("to see both histories, and choose: %s; to keep the data here, %s; "+
		"to keep the data there, stop etcd here, and %s", s.onAllMasters(), s.stopThen(names, names...),
		s.leaveTo(names, "").Next))
}

// stopThen has the person stop some members, and go on here without some others.
func (s *scene) stopThen(names []string, wiped ...string) hint.Text {
	return hint.F("stop etcd on %s, then: {steward recover %s}", list(names), s.answers(wiped...))
}

// withSilent is for a lost quorum that depends on members which answer no client. One that tells its member
// list on the peer port runs, and so has nothing to add to a quorum.
func (s *scene) withSilent(silent []Member, disks []Master, mayRegain bool) Choice {
	asked := slices.DeleteFunc(slices.Clone(silent), func(m Member) bool {
		return len(disks) > 0 && s.told(m).Cluster != ""
	})
	if len(asked) == 0 {
		return s.compareByHand(silent, disks)
	}
	c := s.askSilent(asked, "The cluster has no quorum.")
	if !mayRegain && c.Action == Elsewhere {
		return s.compareByHand(s.intact(silent), disks).because(c.Causes)
	}
	return c
}

// compareByHand is for intact disks that are too few for a quorum. One of them must be restored, and each of
// their masters would otherwise send the person to the others.
func (s *scene) compareByHand(intact []Member, disks []Master) Choice {
	others := labels(intact)
	found := fmt.Sprintf("Even with %s, the cluster has no quorum, so the best disk must be restored.", list(others))
	c := s.leaveTo(others, found)
	if len(disks) == 0 {
		return c
	}
	// An etcd that has started without a quorum tells no revision, and its disk cannot be read.
	mute := slices.DeleteFunc(slices.Clone(intact), func(m Member) bool { return !s.isAlive(m) })
	if d := disks[0]; d.Disk.State == InUse && d.Disk.Revision == 0 {
		mute = append(mute, d.Self)
	}
	byHand := hint.F("let this command show each disk, and if one goes beyond revision %d, %s; if none does: "+
		"{steward recover %s}",
		disks[0].Disk.Revision, c.Next, s.answers(others...))
	if len(mute) > 0 {
		byHand = s.stopThen(labels(mute))
	}
	c.Next = hint.F("to have the disks compared: %s; or %s", s.onAllMasters(), byHand)
	return c
}

// leaveTo sends the person to masters with better data. Those cannot see the disks of this run, and would ask
// about them again. Only a disk that was read can be given up for theirs.
func (s *scene) leaveTo(names []string, found string) Choice {
	var unseen []string
	for _, m := range s.masters {
		isRead := m.Disk.State != NotChecked && m.Disk.State != InUse
		if isRead && m.Self.Name != "" && s.sideOf(m.Self) == nil {
			unseen = append(unseen, m.Self.Name)
		}
	}
	return sendTo(names, found, s.answers(unseen...))
}
