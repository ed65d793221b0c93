package recovery

import (
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
)

// Answered adds the members that prove to be empty to what a person has said, since they need no question.
func (p Pod) Answered(w Wishes) Wishes {
	for _, v := range slices.Concat(Voters([]Master{p.Master}), p.Disk.Voters) {
		isEmpty := func(peer Peer) bool { return peer.State == Empty && v.is(Member{PeerURL: peer.URL}) }
		if slices.ContainsFunc(p.Peers, isEmpty) && !slices.Contains(w.Wiped, v.Label()) {
			w.Wiped = append(slices.Clip(w.Wiped), v.Label())
		}
	}
	return w
}

// Unknown returns the names that no member has.
func (p Pod) Unknown(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		isNamed := func(peer Peer) bool { return peer.isIn([]string{name}) }
		return name == p.Self.Name || slices.ContainsFunc(p.Peers, isNamed)
	})
}

// Flags returns the flags of `steward recover` that say the same, apart from a restore point.
func (w Wishes) Flags() (flags []string) {
	for _, f := range [][2]string{{"--use", w.Use}, {"--gone", joinFlag(w.Gone)}, {"--wiped", joinFlag(w.Wiped)}} {
		if f[1] != "" {
			flags = append(flags, f[:]...)
		}
	}
	return flags
}

// InPod is the choice of `steward recover` in a pod. A step with a Wait is to begin once that has ended.
func InPod(p Pod, w Wishes) Choice {
	w = p.Answered(w)
	quorums := p.quorums()
	if w.Use != "" && w.Use != UseStore && w.Use != p.Self.Name && w.Use != UseSurvivor {
		isChosen := func(side Side) bool { return side.Quorum && side.Has(Member{Name: w.Use}) }
		quorums = slices.DeleteFunc(p.ownSides(), func(side Side) bool { return !isChosen(side) })
		if len(quorums) == 0 {
			return p.refuseUse(w)
		}
	}
	isForeign := func(side Side) bool { return side.Cluster != p.Disk.Cluster }
	isReplaced := p.Disk.Cluster != "" && p.successorOf(p.Disk.Cluster) != ""
	keepsOwn := p.Disk.State != NoData && (w.Use == p.Self.Name || w.Use == UseSurvivor)
	isOneOther := len(quorums) == 1 && isForeign(quorums[0])
	switch {
	case w.Point != "":
		return p.restoreByPerson(w)
	case keepsOwn && (isReplaced || len(p.refusingRivals()) > 0 || slices.ContainsFunc(quorums, isForeign)):
		return p.keep(w)
	case isOneOther && (isReplaced || p.Disk.State == NoData || quorums[0].Has(Member{Name: w.Use})):
		return p.joinByPerson(quorums[0], isReplaced)
	case isReplaced && p.Disk.State == Damaged && len(quorums) == 1 && quorums[0].Has(Member{Name: w.Use}):
		return p.joinByPerson(quorums[0], false) // the person prefers this disk's cluster to its successor
	case isOneOther && p.Disk.State == Sound && w.Use == "" && p.follows(quorums[0]):
		return AtStart(p)
	case len(quorums) == 0 && (p.Disk.State == NoData || w.Use == UseStore):
		return p.restoreByPerson(w)
	case isReplaced:
		return p.awaitSuccessor(nil)
	case len(quorums) == 0 && len(p.refusingRivals()) > 0:
		return p.awaitLogin()
	}
	return p.chooseAsOnMaster(w)
}

// refuseUse is for a name that stands for no cluster which this member could join.
func (p Pod) refuseUse(w Wishes) Choice {
	if len(p.Unknown([]string{w.Use})) > 0 {
		return refusal(fmt.Sprintf("No member is known by the name %q.", w.Use),
			hint.F("--use takes one of: %s", list(append(peerLabels(p.Peers), p.Self.Name, UseStore))))
	}
	return refusal(w.Use+" is in no cluster with a quorum.",
		hint.F("to go on from its disk, once it runs: %s", p.Shell.Recover(w.Use, "--use", w.Use)))
}

// joinByPerson lets a member take its turn after another learner, without a second command.
func (p Pod) joinByPerson(side Side, isReplaced bool) Choice {
	c := p.join(side)
	isOther := func(m Member) bool { return !p.Self.is(m) }
	side.Learners = slices.DeleteFunc(slices.Clone(side.Learners), isOther)
	// The learner of another pod is silent until its etcd has started.
	if alone := p.join(side); c.Action == Refuse && alone.Action == Rejoin {
		alone.Wait = WaitTurn
		alone.Does += fmt.Sprintf(" It waits for its turn. %s If that lasts: %s.", c.Found, c.Next)
		c = alone
	}
	if c.Action == Rejoin && isReplaced {
		c.Found = p.describeReplacement()
	}
	return c
}

// askGone names the command with all answers so far.
func (p Pod) askGone(c Choice, w Wishes) Choice {
	w.Gone = slices.Concat(w.Gone, c.Silent)
	again := p.recoverHere(w.Flags()...)
	if w.Point != "" {
		again = hint.F("give this command --gone %s", joinFlag(w.Gone))
	}
	c.Next, c.Causes = hint.F("start them; if their data is lost for good: %s", again), nil
	return c
}

func (p Pod) chooseAsOnMaster(w Wishes) Choice {
	m := p.Master
	m.Sides = p.ownSides()
	isKept := slices.Contains(p.memory().Overruled, m.Store.Cluster)
	if isKept { // the store's history must neither rule this disk out, nor win against it
		m.Store, w.Use = NoStore(), p.Self.Name
		m.Store.Configured = true
		m.Sides = slices.DeleteFunc(m.Sides, func(side Side) bool { return !p.isCurrent(side.Cluster) })
	}
	c := Choose([]Master{m}, w)
	switch c.Action { //nolint:exhaustive // the others are for masters
	case Survive:
		if c.Use != UseSurvivor && m.Store.isUnread() {
			w.Use = UseSurvivor
			return refusal("The store may go further than this disk, and cannot be read: "+m.Store.problem()+".",
				hint.F("repair that; or go on from the disk: %s", p.recoverHere(w.Flags()...)))
		}
		c.Does = "Restart " + p.Self.Name + " as a cluster of one, from its disk or from the store if that goes " +
			"further. The empty members then join."
		if c.Use == UseSurvivor {
			c.Does = "Restart " + p.Self.Name + " as a cluster of one, from its disk. The empty members then join."
		}
	case Restore:
		return p.restoreByPerson(w)
	case Adopt:
		return refusal(c.Found, hint.F("in the pod of stewardd: {steward backup create --adopt}"))
	case FreeSpace:
		return refusal(c.Found, hint.F("in the pod of stewardd: {steward nospace}"))
	case Disarm:
		return refusal(c.Found, hint.F("in the pod of stewardd: {steward alarm disarm}"))
	case Nothing:
		rivals := p.peersThat(p.isRival)
		if len(rivals) > 0 {
			return refusal("Another cluster still runs: "+describePeers(rivals)+".", p.adviseOnOthers())
		}
	case AskSilent:
		return p.askGone(c, w)
	case Rejoin, AskHistory:
	default:
		return refusal(c.Found, p.adviseOnOthers())
	}
	return c
}

// isRival reports whether a member of this installation runs a cluster that has been given up.
func (p Pod) isRival(peer Peer) bool {
	return peer.State == Serving && !peer.IsStranger() && !p.isCurrent(peer.Cluster)
}

// adviseOnOthers is for a fault that this pod cannot repair.
func (p Pod) adviseOnOthers() hint.Text {
	for _, peer := range p.Peers {
		switch {
		case p.isRival(peer):
			return p.Shell.Recover(peer.label(), "--use", p.Self.Name)
		case peer.State != Serving:
			return p.Shell.Log(peer.label())
		}
	}
	return hint.F("in the pod of stewardd: {steward health}")
}

// keep goes on with this disk's history against the cluster that has replaced it. If too few of its voters
// are left for a quorum, that takes a cluster of one.
func (p Pod) keep(w Wishes) Choice {
	lost := p.peersThat(func(peer Peer) bool {
		isOther := peer.Cluster != "" && peer.Cluster != p.Disk.Cluster
		isLost := isOther || peer.isIn(slices.Concat(w.Gone, w.Wiped))
		return isLost && has(p.Disk.Voters, Member{PeerURL: peer.URL})
	})
	c := keeping("You have chosen the history of " + p.Self.Name + ".")
	if p.Disk.State == Damaged || len(p.Disk.Voters)-len(lost) <= len(p.Disk.Voters)/2 {
		c.Order = Order{Action: Survive, Use: UseSurvivor, Reason: "a person has chosen this history"}
		c.Does = "Restart " + p.Self.Name + " as a cluster of one, from its disk. The empty members then join."
	}
	c.Loses = "The writes of the later cluster stay only in the store and on its volumes."
	for _, peer := range p.peersIn(Serving) {
		if peer.Cluster != p.Disk.Cluster && !peer.IsStranger() {
			c.Loses += fmt.Sprintf(" %s still runs it, until you type there: steward recover --use %s", peer.label(),
				p.Self.Name)
			break
		}
	}
	return c
}

// restoreByPerson permits one restore. A person can vouch for members that are silent or wait, but not for
// one that runs.
func (p Pod) restoreByPerson(w Wishes) Choice {
	isChosen := w.Use == UseStore || w.Point != ""
	givenUp := slices.Concat(w.Gone, w.Wiped)
	silent := p.peersThat(func(peer Peer) bool { return peer.State == Silent && !peer.isIn(givenUp) })
	holders := p.peersThat(func(peer Peer) bool { return peer.State == HasData && !peer.isIn(givenUp) })
	running := p.peersThat(func(peer Peer) bool { return peer.State == Serving && !peer.IsStranger() })
	switch {
	case len(running) > 0 && isChosen:
		return refusal("Other members run: "+describePeers(running)+".",
			hint.F("stop all members but one, as with {kubectl scale statefulset NAME --replicas 1}, and type this there"))
	case len(p.peersIn(Serving, Joining, Restoring, Kept)) > 0:
		return p.awaitQuorum()
	case len(holders) > 0 && !isChosen:
		return refusal(list(peerLabels(holders))+" may have newer data than the store.",
			hint.F("to restore from there: %s; to restore the store all the same: %s",
				p.Shell.Recover(holders[0].label()), p.restoreHint("--use", UseStore)))
	case p.decider() != p.Self.Name:
		return refusal(p.decider()+" is empty too, and comes first.", hint.F("type this in the pod of %s", p.decider()))
	case p.EndpointProblem != "":
		return p.awaitEndpoints()
	case p.Store.isUnread():
		return p.awaitStore("No member has data that can be used, and")
	case !p.HasBackups:
		return refusal("No member has data that can be used, and the store has no backup.",
			p.restartAfter("correct the store's address; or to begin an empty cluster, add --new to this command"))
	case slices.ContainsFunc(silent, func(peer Peer) bool { return peer.isIn(w.Intact) }):
		return refusal("A volume with data is better than the store.", hint.F("start %s", list(w.Intact)))
	case len(silent) > 0:
		names := peerLabels(silent)
		return p.askGone(Choice{Order: Order{Action: AskSilent}, Silent: names, Found: "No answer comes from " + list(names) + "."}, w)
	case p.Store.Break && !isChosen:
		return Choice{
			Order: Order{Action: AskHistory}, Found: "The backups have a break in history.",
			Histories: []History{{Use: UseStore, Text: "the history before it, " + p.Store.Describe()}},
		}
	}
	return p.restoring(w, isChosen)
}

func (p Pod) restoring(w Wishes, isChosen bool) Choice {
	c := Choice{
		Order: Order{Action: Restore}, Found: "No member has data that can be used.",
		Does:  "Restore the store, " + p.Store.Describe() + ", as a cluster of one.",
		Loses: "Writes that had not reached the store are lost. Old data is kept under another name.",
	}
	if isChosen {
		c.Found, c.Timeline = "You have chosen the store's history.", p.Store.Timeline
	}
	if w.Point != "" {
		c.Found, c.Timeline, c.Does = "You have chosen a restore point.", "", "Restore "+w.Point+" as a cluster of one."
		c.Loses = "All later writes are lost, and so are later changes of users and passwords. Old data is kept under another name."
	} else if p.describeGap() != "" {
		c.Loses = p.describeGap() + " " + c.Loses
	}
	// If this disk has all that was stored, a recent backup is no sign of a cluster elsewhere.
	isOwnBackup := p.Disk.Cluster == p.Store.Cluster && p.Disk.Reach >= p.Store.Revision
	switch {
	case p.Store.Recording && !isOwnBackup:
		c.Wait = WaitRecording
		c.Does += " It begins 90 seconds after the last backup, and not at all if a cluster stores more."
	case !p.isHeardTwice():
		c.Wait = WaitAgain
	}
	return c
}
