package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
)

// AtStart is [Choose] without a person, for a member whose etcd is about to start. It returns [Start],
// [Rejoin], [Found], [Restore], or [Refuse] with the reason to wait.
//
// No second cluster is founded as long as all settings name the member with the lowest peer URL, and a
// learner is promoted only once the store lists it. Then the first member knows every voter, and only it
// founds.
func AtStart(p Pod) Choice {
	quorums := p.quorums()
	isKept := func(peer Peer) bool { return peer.State == Kept && peer.Cluster == p.Disk.Cluster }
	isSound, isReplaced := p.Disk.State == Sound, p.Disk.Cluster != "" && p.successorOf(p.Disk.Cluster) != ""
	switch {
	case p.Disk.State == NotChecked:
		return refusal("The data could not be checked: "+p.Disk.Unchecked+".", hint.Plain("check the volume"))
	case isSound && slices.ContainsFunc(p.Peers, isKept):
		return keeping("A person has kept the history of this cluster.")
	case isSound && isReplaced:
		return p.awaitSuccessor(quorums)
	case isSound && len(quorums) == 0 && len(p.refusingRivals()) > 0:
		return p.awaitLogin()
	case isSound && (len(quorums) == 0 || slices.ContainsFunc(quorums, p.Disk.isListedBy)):
		return Choice{Order: Order{Action: Start}, Found: "The data is sound."}
	case len(quorums) > 0:
		return p.joinUnasked(quorums)
	case p.Unasked != "":
		return WaitSettings.because("Other members run, but steward cannot ask them: "+p.Unasked+".", p.repairLogin())
	case p.Disk.State != NoData || p.SetAside:
		return p.awaitQuorum()
	}
	return p.found()
}

// PasswordAdvice is for a login that a restored cluster refuses.
var PasswordAdvice = hint.F("a restore brings back the passwords of its restore point, so log in with the " +
	"earlier one, and set today's: {etcdctl user passwd root}")

func (p Pod) repairLogin() hint.Text {
	next := p.restartAfter("correct steward's login or certificates, or their client URLs")
	if p.IsLoginRefused {
		return hint.F("%s; or %s", PasswordAdvice, next)
	}
	return next
}

// awaitLogin is for sound data beside a cluster that could have replaced it.
func (p Pod) awaitLogin() Choice {
	found := fmt.Sprintf("The data of %s is of cluster %s, but %s, and refuses steward: %s.", p.Host,
		p.Disk.Cluster, describePeers(p.refusingRivals()), p.Unasked)
	return WaitTwoClusters.because(found,
		hint.F("%s; to go on with this data instead: %s", p.repairLogin(), p.recoverHere("--use", p.Self.Name)))
}

func keeping(found string) Choice {
	return Choice{Order: Order{Action: Start, Use: UseSurvivor}, Found: found, Does: "Start etcd on its data."}
}

func (p Pod) recoverHere(flags ...string) hint.Text { return p.Shell.Recover(p.Self.Name, flags...) }

func (p Pod) restartAfter(change string) hint.Text { return p.Shell.Restart(change, p.Self.Name) }

func (d Disk) isListedBy(side Side) bool {
	return d.Cluster == side.Cluster && has(slices.Concat(side.Voters, side.Learners), Member{ID: d.Member})
}

func (p Pod) describeReplacement() string {
	return fmt.Sprintf("The data of %s is of cluster %s, which cluster %s has replaced.", p.Host, p.Disk.Cluster,
		p.successorOf(p.Disk.Cluster))
}

// awaitSuccessor is for sound data of a cluster that was replaced. It may have writes that no other disk has.
func (p Pod) awaitSuccessor(quorums []Side) Choice {
	next := hint.F("to join that cluster: %s", p.recoverHere())
	switch {
	case len(quorums) == 0 && p.IsLoginRefused:
		next = hint.F("that cluster refuses steward's login; %s; then %s", PasswordAdvice, next)
	case len(quorums) == 0:
		next = hint.F("start that cluster's members; if they are lost for good: %s", p.restoreHint("--use", UseStore))
	}
	return WaitReplaced.because(p.describeReplacement(),
		hint.F("%s; to go on with the old data instead: %s", next, p.recoverHere("--use", p.Self.Name)))
}

// joinUnasked joins only if that loses nothing.
func (p Pod) joinUnasked(quorums []Side) Choice {
	isUnasked := func(peer Peer) bool {
		isOf := func(side Side) bool { return side.Cluster == peer.Cluster }
		return peer.State == Serving && !peer.IsStranger() && p.isCurrent(peer.Cluster) &&
			!slices.ContainsFunc(p.Sides, isOf)
	}
	side := quorums[0]
	other := slices.IndexFunc(quorums, func(q Side) bool { return q.Cluster != side.Cluster })
	unasked := p.peersThat(isUnasked)
	switch {
	case other >= 0:
		return p.awaitOneCluster(side.Members[0].Label(), quorums[other].Members[0].Label())
	case len(unasked) > 0:
		return p.awaitOneCluster(side.Members[0].Label(), unasked[0].label())
	}
	isListed := has(slices.Concat(side.Voters, side.Learners), p.Self)
	if p.HasServed && p.Disk.Cluster == side.Cluster && !isListed { // joining would undo a person's decision
		return WaitRemoved.because(p.Host+" was removed from the cluster, and stays out.",
			hint.F("lower the replicas; or to join again: %s", p.recoverHere()))
	}
	c := p.join(side)
	stake := p.Disk.stake(side)
	switch p.Disk.State { //nolint:exhaustive // an empty one has its reason
	case Sound:
		c.Why = disk.Contained
	case Damaged:
		c.Why = disk.Damaged
	}
	if c.Action != Rejoin || stake == "" {
		return c
	}
	next := hint.F("to join all the same: %s", p.recoverHere("--use", side.Members[0].Label()))
	if p.Disk.State == Sound && p.follows(side) {
		return WaitStake.because(fmt.Sprintf("A recovery has put the data of %s in the place of cluster %s, which "+
			"runs again on %s. Each may have writes that the other lacks.", p.Host, side.Cluster, list(labels(side.Members))),
			hint.F("to keep the recovery, here and then in their pods: %s; %s", p.recoverHere("--use", p.Self.Name), next))
	}
	if p.Disk.State == Sound && p.Disk.Cluster != side.Cluster {
		next = hint.F("%s; to go on with this data instead: %s", next, p.recoverHere("--use", p.Self.Name))
	}
	return WaitStake.because(c.Found+" "+stake, next)
}

func (p Pod) awaitOneCluster(one, other string) Choice {
	return WaitTwoClusters.because("Two clusters answer: "+describePeers(p.Peers)+".",
		hint.F("to keep that of %s, in each pod of the other: %s; to keep that of %s: %s", one,
			p.Shell.Recover(other, "--use", one), other, p.Shell.Recover(one, "--use", other)))
}

// join returns the step onto a side, unless the member could leave its place and then not return.
func (p Pod) join(side Side) Choice {
	s := newScene([]Master{p.Master}, Wishes{})
	c := s.rejoining(side, p.Master)
	c.Why = disk.Accepted // [Pod.joinUnasked] needs another reason
	if p.Disk.State == NoData {
		c.Found, c.Why = fmt.Sprintf("%s has no data in %s.", p.Host, p.Disk.Dir), disk.Unused
	}
	c.Does = fmt.Sprintf("Join at %s, with the data of %s.", p.Self.PeerURL, list(labels(side.Members)))
	entry, isListed := find(slices.Concat(side.Voters, side.Learners), Member{Name: p.Self.Name})
	learners := slices.DeleteFunc(slices.Clone(side.Learners), p.Self.is)
	room := lackOfRoom(p.Free, side)
	switch {
	case !p.Running && (s.differs(side) || slices.Contains(side.Alarms, "CORRUPT")):
		return WaitDivergence.because("The running members do not have the same data.",
			hint.F("in the pod of stewardd: {steward health}"))
	case has(side.Members, p.Self):
		return WaitSettings.because("Another etcd answers as "+p.Self.Label()+".",
			p.restartAfter("correct this member's name, its --initial-cluster, or steward's endpoints"))
	case isListed && !address.In(p.PeerURLs, entry.PeerURL):
		return WaitEntry.because(fmt.Sprintf("The cluster has %s at %s, and etcd's settings say %s.", entry.Name,
			entry.PeerURL, p.Self.PeerURL),
			hint.F("correct them; if it has moved, in the pod of stewardd: {steward member remove %s}", entry.ID))
	case room != "":
		return WaitRoom.because(c.Found+" "+room, p.restartAfter("enlarge the volume, or replace it by an empty one"))
	case p.Minor > 0 && p.Minor < p.OthersMinor:
		return WaitVersion.because(fmt.Sprintf("%s It has etcd 3.%d, and the others 3.%d. Without it they would "+
			"finish their upgrade, and it could not return.", c.Found, p.Minor, p.OthersMinor),
			p.restartAfter(fmt.Sprintf("give it etcd 3.%d", p.OthersMinor)))
	case len(learners) >= max(p.MaxLearners, 1):
		return awaitLearner(side, learners[0])
	}
	return c
}

func awaitLearner(side Side, learner Member) Choice {
	name := learner.Label()
	if side.Has(learner) {
		return WaitTurn.because("The learner "+name+" joins first.",
			hint.F("stewardd promotes it, or logs why not; by hand, in its pod: {steward member promote %s}", name))
	}
	return WaitEntry.because("etcd takes no further learner, and the learner "+name+" does not answer.",
		hint.F("start it; or in the pod of stewardd: {steward member remove %s}", cmp.Or(learner.Name, learner.ID)))
}

// awaitQuorum is for a member that has no usable data, while there may be some elsewhere.
func (p Pod) awaitQuorum() Choice {
	found := "There is no quorum to join: " + describePeers(p.Peers) + "."
	if p.Disk.State == Damaged {
		found = "The data is damaged: " + p.Disk.Damage + ". " + found
	}
	sides := p.ownSides()
	replaced := slices.IndexFunc(sides, func(side Side) bool { return side.Quorum })
	busy, holders := p.peersIn(Joining, Restoring, Kept), p.peersIn(HasData)
	strangers := p.peersThat(Peer.IsStranger)
	switch {
	case replaced >= 0:
		old := sides[replaced].Members[0].Label()
		return WaitReplaced.because("The cluster that runs on "+old+" was replaced: "+describePeers(p.Peers)+".",
			hint.F("start the members of its successor; to join it all the same: %s", p.recoverHere("--use", old)))
	case len(sides) > 0:
		return p.referTo(found, sides[len(sides)-1].Members[0].Label())
	case len(strangers) > 0:
		return WaitStranger.because(fmt.Sprintf("The store belongs to cluster %s, which runs at %s. Neither "+
			"etcd's settings nor steward's endpoints lead there.", strangers[0].Cluster, strangers[0].URL),
			hint.F("%s; if this member is one of that cluster, add that cluster to the endpoints", p.copyHint()))
	case len(busy) > 0:
		return WaitTurn.because(found, p.Shell.Log(busy[0].label()))
	case p.Disk.State != NoData:
		return p.referTo(found, p.Self.Name)
	case len(holders) > 0 && !p.SetAside:
		return p.referTo(found, holders[0].label())
	case p.Store.isUnread():
		return p.awaitStore(found[:len(found)-1] + "; and")
	}
	return WaitSilent.because(found,
		hint.F("start the other members; if their data is lost for good: %s", p.restoreHint("--use", UseStore)))
}

func (p Pod) referTo(found, holder string) Choice {
	return WaitQuorum.because(found, hint.F("if the other volumes are lost for good: %s", p.Shell.Recover(holder)))
}

// copyHint says how a second installation gets the data without touching the first.
func (p Pod) copyHint() hint.Text {
	return p.Shell.Restart("for a copy, give this installation a store of its own, add --restore-from "+
		hint.Command{Words: []string{p.StoreURL}}.String()+" to this command", p.decider())
}

// restoreHint returns the command that restores the store without the members that are silent.
func (p Pod) restoreHint(flags ...string) hint.Text {
	if p.Disk.State == NoData && !p.SetAside && len(p.peersIn(HasData)) == 0 {
		flags = nil // there is nothing else to choose
	}
	silent := peerLabels(p.peersIn(Silent))
	if len(silent) > 0 {
		flags = append(flags, "--gone", joinFlag(silent))
	}
	return p.Shell.Recover(p.decider(), flags...)
}

// decider returns the member that may found a cluster, as far as this one can tell.
func (p Pod) decider() string {
	empty := p.peersIn(Empty)
	if p.Disk.State == NoData && !p.SetAside && len(empty) > 0 && empty[0].URL < p.Self.PeerURL {
		return empty[0].label()
	}
	return p.Self.Name
}

func (p Pod) awaitStore(found string) Choice {
	return WaitSettings.because(found+" the store cannot be read: "+p.Store.problem()+".",
		hint.Join("; ", p.Store.Advice, p.restartAfter("if you change the configuration")))
}

const allEmpty = "All members are empty"

// found decides for an empty member that sees no quorum.
func (p Pod) found() Choice {
	store := p.Store
	switch {
	case len(p.peersIn(Empty)) < len(p.Peers):
		return p.awaitQuorum()
	case p.decider() != p.Self.Name:
		return WaitTurn.because(allEmpty+". The first one decides: "+p.decider()+".",
			p.Shell.Log(p.decider()))
	case p.EndpointProblem != "":
		return p.awaitEndpoints()
	case !store.Configured:
		return WaitSettings.because(allEmpty+", but only a store can tell whether there are others.",
			p.restartAfter("configure the store of stewardd here too"))
	case store.isUnread():
		return p.awaitStore(allEmpty + ", but")
	case store.Break:
		return WaitHistory.because(allEmpty+", but the backups have a break in history.",
			hint.F("choose a history: %s", p.recoverHere()))
	case p.HasBackups && store.Recording:
		return p.awaitLastBackup(allEmpty + ", but a")
	case p.HasBackups && !p.MayRestore:
		return WaitPermission.because(allEmpty+", and the store has backups.", hint.F("to restore the newest: %s; %s",
			p.recoverHere(), p.restartAfter("or add --restore to this command")))
	case p.describeGap() != "":
		return WaitHistory.because(allEmpty+". "+p.describeGap(),
			hint.F("put the missing objects back; or accept that loss: %s", p.recoverHere()))
	case !p.HasBackups && !p.MayFound && p.Origin == "":
		return WaitPermission.because(allEmpty+", and so is the store.",
			p.restartAfter("to begin a cluster, add --new to this command"))
	case !p.isHeardTwice():
		return WaitAgain.because(allEmpty+". Asking them again.", hint.Text{})
	case p.HasBackups:
		return Choice{Order: Order{Action: Restore}, Found: allEmpty + ".", Does: "Restore the store, " + store.Describe() + "."}
	case p.Origin != "":
		return Choice{Order: Order{Action: Clone}, Found: allEmpty + ", and so is the store.", Does: "Copy " + p.Origin + "."}
	}
	return Choice{Order: Order{Action: Found}, Found: allEmpty + ", and so is the store.", Does: "Begin a cluster."}
}

func (p Pod) awaitEndpoints() Choice {
	return WaitSettings.because("A cluster may run at the configured endpoints: "+p.EndpointProblem+".",
		p.restartAfter("correct steward's endpoints, login or certificates"))
}

func (p Pod) awaitLastBackup(found string) Choice {
	return WaitRecording.because(found+" cluster was backed up a moment ago.",
		hint.F("this ends 90 seconds after its last backup, unless it still runs; %s", p.copyHint()))
}

// describeGap returns "" unless writes were recorded that a restore cannot reach.
func (p Pod) describeGap() string {
	if p.Store.Revision == 0 || p.Recorded <= p.Store.Revision {
		return ""
	}
	return fmt.Sprintf("Revisions up to %d were recorded, but those after %d cannot be restored: the change log "+
		"has a gap.", p.Recorded, p.Store.Revision)
}

// isHeardTwice reports whether the empty members have been so since before the store was read.
func (p Pod) isHeardTwice() bool {
	return p.Earlier != nil && slices.EqualFunc(p.Peers, p.Earlier, func(now, then Peer) bool {
		return now.URL == then.URL && now.State == then.State && now.Token == then.Token
	})
}
