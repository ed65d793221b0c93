package recovery

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// repairWithQuorum decides which history goes on, and then brings everything else in line with it.
func (s *scene) repairWithQuorum() Choice {
	rivals := s.rivalsOf(s.claims())
	kept, ask := s.settle(rivals, "There are several histories, and only you can tell which one is right.")
	switch {
	case ask != nil:
		return s.recommending(*ask, rivals)
	case kept.master != nil:
		return s.survive(*kept.master, s.votersOn(*kept.master))
	case kept.side == nil:
		return s.restore(s.store.Members)
	case !kept.side.Quorum:
		return s.surviveOn(*kept.side)
	}
	s.kept = kept.side
	return s.align(*kept.side)
}

// align returns the first step that a side with a quorum lacks.
func (s *scene) align(side Side) Choice {
	rules := []func(Side) (Choice, bool){
		s.adopt, s.accept, s.start, s.becomeReachable, s.rejoin, s.clearAlarms, s.adoptCard, s.finish,
		s.removeGone,
	}
	for _, rule := range rules {
		c, applies := rule(side)
		if applies {
			return c
		}
	}
	return s.judge(side)
}

// adopt lets the store follow the cluster that the person has preferred to it.
func (s *scene) adopt(side Side) (Choice, bool) {
	able := s.where(func(m Master) bool { return !m.Blank && len(m.Sides) > 0 })
	isSeparate := side.listed != Member{}
	if isSeparate { // only its own master is sure to reach that cluster
		able = slices.DeleteFunc(able, func(m Master) bool { return !side.Has(m.Self) })
	}
	if len(able) == 0 {
		return Choice{}, false
	}
	isPreferred := isSeparate && s.isChosen(rival{side: &side}) && s.isForeignToStore(side)
	isDue := s.isBroken(side) || isPreferred
	if s.tried(Adopt, able[0].Host) {
		// The daemon of a rival can break the history anew, until its master has rejoined.
		isDue = s.isBroken(side) && s.Tried[len(s.Tried)-1].Action != Adopt
	}
	if !isDue {
		return Choice{}, false
	}
	return Choice{
		Order: Order{Action: Adopt, Endpoints: side.endpoints(Member{})}, On: hosts(able[:1]),
		Found: "The running cluster does not continue the backups.", Does: "Back it up from now on.",
		Loses: "The store's earlier history, " + s.store.Describe() + ", is kept for 30 days.",
	}, true
}

// belongs reports whether a disk is that of a member of a side's cluster.
func (d Disk) belongs(side Side) bool {
	isListed := slices.ContainsFunc(side.list(), func(m Member) bool { return m.ID == d.Member })
	return d.Cluster == side.Cluster && isListed && d.Surplus == ""
}

func (s *scene) start(side Side) (Choice, bool) {
	stopped := s.where(func(m Master) bool {
		canStart := m.Disk.State == Sound && m.Disk.belongs(side) && !m.Moved && !s.isGone(m.Self) &&
			!s.wouldFailAgain(m)
		needsKubelet := m.KubeletDown && has(side.Members, m.Self)
		return (canStart || needsKubelet) && !s.tried(Start, m.Host)
	})
	return s.starting(stopped), len(stopped) > 0
}

// starting returns the start of some masters, or the change of owner that must come first.
func (s *scene) starting(stopped []Master) Choice {
	what := "etcd"
	if slices.ContainsFunc(stopped, func(m Master) bool { return m.KubeletDown }) {
		what = "the kubelet"
	}
	// The screen has the masters in the person's order.
	stopped = s.where(func(m Master) bool { return slices.Contains(hosts(stopped), m.Host) })
	c := Choice{
		Order: Order{Action: Start}, On: hosts(stopped), Does: "Start it.",
		Found: fmt.Sprintf("On %s, %s is not running. The data there is sound.", list(hosts(stopped)), what),
	}
	misowned := slices.DeleteFunc(slices.Clone(stopped), func(m Master) bool {
		return m.Disk.RightOwner == "" || s.tried(GiveData, m.Host)
	})
	if len(misowned) > 0 {
		d := misowned[0].Disk
		c.Action, c.On = GiveData, hosts(misowned)
		c.Found = fmt.Sprintf("On %s, the data is sound, but has the wrong owner: etcd cannot write %s.", list(c.On), d.Dir)
		c.Does = fmt.Sprintf("Make %s its owner, and start etcd.", d.RightOwner)
		return c
	}
	for _, m := range stopped {
		causes := ranked(ownCauses([]Master{m}))
		switch {
		case len(causes) == 0:
		case m.Obstacle != nil, causes[0].Rank != host.RankStart:
			c.Causes = append(c.Causes, causes[0])
		case !s.tried(GiveData, m.Host): // its remedy is of use only if it fails again
			last := causes[0]
			last.Text, last.Likely, last.File, last.Remedy = "the last start has failed: "+last.Text, "", "", nil
			c.Causes = append(c.Causes, last)
		}
	}
	if len(c.Causes) > 0 {
		c.Does = "Start it, to see whether the cause is still there."
	}
	return c
}

// rejoin repairs the first master that is not a working member of the side.
func (s *scene) rejoin(side Side) (Choice, bool) {
	for _, m := range s.masters {
		if m.Self == (Member{}) || s.isGone(m.Self) || has(side.Members, m.Self) {
			continue
		}
		isIntact := m.Disk.belongs(side) && m.Disk.State != Damaged && s.sideOf(m.Self) == nil
		switch {
		case m.Self.PeerURL == "" && m.Disk.State != NoData && m.Foreign == "":
			return withoutAddress(m), true
		case isIntact && m.Moved && !s.tried(Readdress, m.Host):
			return Choice{
				Order: Order{Action: Readdress, Member: m.Self, Endpoints: side.endpoints(m.Self)},
				On:    []string{m.Host}, Found: m.Host + " has a new address, which the cluster does not know.",
				Does: "Change it in the member list.",
			}, true
		case isIntact && m.Disk.State == InUse:
			causes, next := s.causes(side.Voters), hint.F("for the reason, on %s: %s; %s", m.Host, doctorThere, stopFirst)
			if hasLasting(causes) {
				next = removeCause
			}
			found := fmt.Sprintf("etcd runs on %s, but is cut off or stuck. The others have a quorum.", m.Host)
			return refusal(found, next).waitingFor(causes), true
		case m.reachesNoPeerPort(side.Members) && !s.isOverruled(m):
			c := refusal(m.Host+" could not join, since it reaches the peer port of no member.",
				hint.F("open the network, and type this command again; if the cause does not apply: "+
					"{steward recover --wiped %s}", m.Self.Label()))
			c.Patience = electionTime
			return c.because(s.failedContacts(side.Members)), true
		}
		return s.prepareRejoin(side, m), true
	}
	return Choice{}, false
}

// prepareRejoin returns what must come before a master can join, or else that step itself.
func (s *scene) prepareRejoin(side Side, m Master) Choice {
	c := s.rejoining(side, m)
	if address.IsLoopback(c.Member.PeerURL) && slices.ContainsFunc(side.Voters, Member.isOutside) {
		return refusal("The settings of etcd on "+m.Host+" have only localhost, which no member reaches.",
			giveAddress)
	}
	// etcd accepts no new member while another voter is down.
	for _, v := range side.Voters {
		answering := s.sideOf(v)
		isReplaced := v.is(m.Self) || v == s.replacedBy(m, side)
		if isReplaced || (answering != nil && answering.Cluster == side.Cluster) {
			continue
		}
		isBroken := answering != nil || s.masterOf(v) != nil || v.Name == ""
		if !isBroken && !s.isGivenUp(v) {
			return s.askSilent([]Member{v}, c.Found+" etcd accepts no new member while another one is down.")
		}
		c.Order = Order{Action: Remove, Member: v, Endpoints: side.endpoints(m.Self)}
		c.Does += fmt.Sprintf(" First remove %s, which is down too and can join afterwards.", v.Label())
		return c
	}
	// A new member gets the leader's data. Replacing the leader itself moves that role away.
	leads := func(member Member) bool { return member.ID == side.Leader }
	own := s.sideOf(m.Self)
	isSoleLeader := own != nil && len(own.Members) == 1 && leads(own.Members[0])
	if s.differs(side) && !slices.ContainsFunc(side.Members, leads) && !isSoleLeader {
		c.Order = Order{Action: MoveLeader, Member: side.Members[0], Endpoints: side.endpoints(m.Self)}
	}
	return c
}

func (s *scene) rejoining(side Side, m Master) Choice {
	d, own := m.Disk, s.sideOf(m.Self)
	entry := s.replacedBy(m, side)
	// A replacement stops, compares and renames only what belongs to the member that it removes.
	isStranger := d.Cluster != side.Cluster || (d.Member != "" && d.Member != entry.ID)
	peerURL := m.Self.PeerURL
	if address.IsLoopback(peerURL) && entry.PeerURL != "" && !address.IsLoopback(entry.PeerURL) {
		// An etcd without settings advertises localhost. A replacement takes it for that of another member.
		peerURL, isStranger = entry.PeerURL, true
	}
	c := Choice{
		Order: Order{
			Action: Rejoin, Member: Member{Name: m.Self.Name, PeerURL: peerURL, ID: entry.ID},
			Endpoints: side.endpoints(m.Self),
			SetAside:  isStranger,
		},
		On:   []string{m.Host},
		Does: fmt.Sprintf("Make %s a member again, with the data of %s.", m.Host, list(labels(side.Members))),
	}
	if entry.Name != "" && (entry.Name != m.Self.Name || !address.Same(entry.PeerURL, peerURL)) {
		c.Moves = []Move{{Old: entry.Name, New: m.Self.Name, Address: hostOf(peerURL)}}
		c.NewAddress = hostOf(entry.PeerURL) != hostOf(peerURL)
		c.Does = fmt.Sprintf("Make %s a member, with the data of %s.", m.Host, list(labels(side.Members)))
	}
	if d.State != NoData {
		c.Loses = fmt.Sprintf("Whatever only %s has stays there, under another name.", d.Dir)
	}
	follows := own != nil && own.Cluster == side.Cluster && own.Leader == side.Leader
	isInTheWay := m.Running && (entry.ID == "" || (isStranger && d.State != NoData))
	c.StopFirst = (own != nil && !follows) || isInTheWay
	switch {
	case follows:
		c.Found, c.Reason = fmt.Sprintf("The data of %s differs from the others'.", m.Host), "its data differs"
	case d.State == NoData:
		c.Found = m.Host + " has no data."
	case d.State == NotChecked:
		c.Found = "The data of " + m.Host + " could not be checked, and you have given it up."
	case d.Revision == firstRevision && d.State != Damaged:
		c.Found = m.Host + " has begun anew, without its data."
	case entry.ID == "" && d.Cluster == side.Cluster && d.Surplus == "" && own == nil:
		c.Found = m.Host + " was removed from the cluster."
	case d.State == Damaged:
		c.Found = fmt.Sprintf("The data of %s is damaged: %s.", m.Host, d.Damage)
	case d.Cluster != side.Cluster, own != nil, d.Surplus != "":
		c.Found = m.Host + " has the data of another cluster."
	case !d.belongs(side):
		c.Found = m.Host + " has the data of a member that was replaced."
	default:
		c.Found = fmt.Sprintf("etcd does not start on the data of %s.", m.Host)
		c = c.because(appendCause(nil, m, m.Ended))
	}
	return c
}

func (s *scene) clearAlarms(side Side) (Choice, bool) {
	c := Choice{Order: Order{Endpoints: side.endpoints(Member{})}, On: []string{s.planner().Host}}
	switch {
	case slices.Contains(side.Alarms, "CORRUPT") && !s.differs(side):
		c.Action, c.Found = Disarm, "The alarm CORRUPT refuses all writes."
		c.Does = "Compare the members' data, and clear the alarm if they are equal."
	case slices.Contains(side.Alarms, "NOSPACE"):
		c.Action, c.Found = FreeSpace, "The database is full, and refuses all writes."
		c.Found += " " + hint.F("For the prefixes that fill it: {steward nospace --dry-run}").String()
		c.Does = "Take a backup, remove old revisions, defragment, and clear the alarm. No key is removed."
		if !s.store.Configured {
			c.Does = "Remove old revisions, defragment, and clear the alarm. No key is removed."
			c.Loses = "The earlier values of all keys. No store is configured, so NO BACKUP is taken first."
		}
	}
	return c, c.Action != ""
}

func (s *scene) finish(side Side) (Choice, bool) {
	left := s.where(func(m Master) bool {
		return m.Unfinished.Changed && has(side.Members, m.Self) && !s.tried(Finish, m.Host)
	})
	return Choice{
		Order: Order{Action: Finish}, On: hosts(left),
		Found: fmt.Sprintf("etcd is back on %s.", list(hosts(left))),
		Does:  "Restart any kubelet, see that stewardd runs, and check the result.",
	}, len(left) > 0
}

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
	others := list(labels(side.Members))
	c := Choice{
		Order: Order{Action: StartAdded, Member: entry, Members: side.Voters}, On: []string{m.Host},
		Found: fmt.Sprintf("%s was added to the cluster on %s, which has no quorum until that member starts.",
			m.Host, others),
		Does: fmt.Sprintf("Start etcd on %s as that member, with the data of %s.", m.Host, others),
	}
	c.Member.Name, s.kept = m.Self.Name, &side
	if m.Disk.State != NoData {
		c.Loses = fmt.Sprintf("Whatever only %s has stays there, under another name.", m.Disk.Dir)
	}
	return c
}

// wasRemoved reports whether another member has just told a master's etcd that its ID was removed.
func (s *scene) wasRemoved(m Master) bool {
	return m.Ended != nil && m.Ended.ID == host.RemovedMember && s.tried(Start, m.Host)
}

// hostOf returns how a person finds the machine of a member. One that never started has only a URL.
func hostOf(label string) string {
	u, err := url.Parse(label)
	if err != nil {
		return label
	}
	return cmp.Or(u.Hostname(), label)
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
