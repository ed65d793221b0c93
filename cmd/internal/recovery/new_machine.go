package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
)

// applyCard gives blank machines the configuration with which they find the store.
func (s *scene) applyCard() (Choice, bool) {
	for _, m := range s.masters {
		switch {
		case m.Blank && m.Store.isUnread():
			return refusal(fmt.Sprintf("%s is an empty machine, and cannot read the store: %s.", m.Host, m.Store.problem()),
				m.Store.Advice), true
		case m.Store.KitStatus.IsUnread() && !m.Store.isUnread() && m.NeedsKit():
			return refuseWithoutKits(m), true
		}
	}
	lacking := s.where(func(m Master) bool { return m.Blank && !m.Store.Configured })
	if len(lacking) == 0 {
		return Choice{}, false
	}
	found := fmt.Sprintf("On %s, neither etcd nor steward is set up.", list(hosts(lacking)))
	hasData := func(m Master) bool { return m.Disk.State != NoData && !s.isOverruled(m) }
	if !s.HasCard && !s.store.Configured && slices.ContainsFunc(lacking, hasData) {
		return s.refuseIfHindered(Choice{}), true
	}
	if !s.HasCard && !s.store.Configured {
		return refusal(found, hint.F("pass the recovery card: {steward recover --card-file FILE}; "+
			"with only a snapshot file, install etcd, then: {steward recover --from-file FILE}")), s.Point == ""
	}
	return Choice{
		Order: Order{Action: ApplyCard}, On: hosts(lacking), Found: found,
		Does: "Write the settings of the recovery card.",
	}, true
}

// restoreNodeKit gives a blank machine its settings and certificates, if there is a cluster that it could
// then ask, or data that it could then start on.
func (s *scene) restoreNodeKit() (Choice, bool) {
	for _, m := range s.masters {
		isBlind := len(s.sides) == 0 && len(m.Listening) > 0
		hasData := m.Disk.State != NoData && m.HasKit && !s.isOverruled(m)
		if !m.Blank || (!s.hasQuorum() && !isBlind && !hasData) {
			continue
		}
		found := m.Host + " is an empty machine, and other masters run."
		if m.Disk.State != NoData {
			found = m.Host + " has etcd's data, but not its settings."
		}
		switch {
		case m.HasKit && !s.tried(RestoreKit, m.Host):
			return Choice{
				Order: Order{Action: RestoreKit}, On: []string{m.Host}, Found: found,
				Does: "Restore its node kit. If the others have a quorum, make it a member again.",
			}, true
		case m.Disk.State != NoData && !s.isOverruled(m):
			return s.refuseIfHindered(Choice{}), true
		case len(m.Sides) == 0:
			return refusal(found+" The store has no node kit of its name, so it cannot ask them.",
				hint.Plain("type it on a master first; once the cluster has a quorum, type it here again")), true
		}
	}
	return Choice{}, false
}

// enrollRestoringMachine comes before other masters join a cluster that a new machine has restored. They
// trust that restore only once the machine is in the roster.
func (s *scene) enrollRestoringMachine() (Choice, bool) {
	for _, m := range s.masters {
		side := s.sideOf(m.Self)
		isUntrusted := m.Unfinished.Planned && m.Unfinished.NeedsCode && s.Point == ""
		if isUntrusted && side != nil && side.Quorum && len(side.Members) < len(s.masters) {
			return s.finish(*side)
		}
	}
	return Choice{}, false
}

// IsPackaged reports whether an etcd without settings is only what a package has installed. etcd's default
// URLs are no choice of a person, unless the backups show that the cluster lives on loopback too.
func (m Master) IsPackaged() bool {
	relation := m.Store.Clusters.Judge(m.Disk.data()).Relation
	isOwn := m.Disk.Revision > firstRevision && relation == timeline.RelationContinues
	isShared := slices.ContainsFunc(m.Store.Members, Member.isOutside)
	lacksBackups := m.CardUnwritten && m.Store.State == fact.Absent && !m.Disk.mayHaveKeys()
	return !isOwn && (isShared || lacksBackups)
}

func (d Disk) mayHaveKeys() bool {
	return d.State != NoData && d.Revision != firstRevision && (d.Revision > 0 || d.State != Sound)
}

// clearPackagedEtcd lets a step first set the data of a package's etcd aside. Only a person gives up its
// keys.
func (s *scene) clearPackagedEtcd(c Choice) Choice {
	isOfAll := c.Action == AskMap || (c.Action.Weight() == Restore.Weight() && c.Action != Continue)
	isJoining := slices.Contains([]Action{AskReplaced, RestoreKit, Rejoin, Resume, Continue}, c.Action)
	for _, m := range s.masters {
		// Without a node kit, a restore plan uses that etcd, and shows what its data loses.
		getsKit := s.Mapped || c.Action == AskMap || (m.HasKit && !s.isGone(m.Self))
		isConcerned := (isOfAll && getsKit) || (isJoining && slices.Contains(c.On, m.Host))
		if !isConcerned || m.Packaged == nil || m.Packaged.State == NoData {
			continue
		}
		if m.Packaged.mayHaveKeys() && !slices.Contains(s.Wiped, m.Host) && !s.isGivenUp(m.Self) {
			return s.askPackaged(m)
		}
		c.Clears = append(c.Clears, m.Host)
	}
	if len(c.Clears) > 0 {
		c.Does += fmt.Sprintf(" First stop the etcd that a package has started on %s, and rename its data.",
			list(c.Clears))
	}
	return c
}

func (s *scene) askPackaged(m Master) Choice {
	keys := "may have keys"
	if m.Packaged.Revision > firstRevision {
		keys = fmt.Sprintf("has keys, at revision %d", m.Packaged.Revision)
	}
	flags := slices.Concat(s.PointFlags, s.answers(m.Host))
	if s.Move != (Move{}) && len(s.PointFlags) == 0 {
		flags = append(flags, "--map", s.Move.String())
	}
	return Choice{
		Order: Order{Action: AskPackaged}, On: []string{m.Host},
		Found: fmt.Sprintf("An etcd without settings is in the way on %s. It is no part of the cluster, and %s.",
			m.Host, keys),
		Loses: fmt.Sprintf("Its keys are not merged. They stay in %s, under another name.", m.Packaged.Dir),
		Next:  hint.F("to give them up: {steward recover %s}", flags),
	}
}

// adoptCard writes the card that a person has given to one working master, so that its daemon can start.
func (s *scene) adoptCard(side Side) (Choice, bool) {
	m := s.masters[0]
	return Choice{
		Order: Order{Action: ApplyCard}, On: []string{m.Host},
		Found: "etcd works on " + m.Host + ", but steward is not set up there.",
		Does:  "Write the settings of the recovery card, and start stewardd.",
	}, len(s.masters) == 1 && m.CardUnwritten && m.Foreign == "" && side.Has(m.Self)
}

// A Move is one entry of a map: a member of the backups, and the machine that takes its place.
type Move struct {
	Old     string `json:"old"`
	New     string `json:"new"`
	Address string `json:"address"`
}

// String returns the entry as --map takes it.
func (m Move) String() string { return m.Old + "=" + m.New + "@" + m.Address }

// MapFlags returns the flags for a restore onto new machines, whose old masters are lost.
func MapFlags(moves []Move) (entries, gone []string) {
	for _, m := range moves {
		entries = append(entries, m.String())
		gone = append(gone, m.Old)
	}
	return entries, gone
}

// askForMap is for a cluster of which only the store is left, and for machines at other addresses.
func (s *scene) askForMap() (Choice, bool) {
	isNew := func(m Master) bool {
		hasMappedKit := m.Held && (m.Moved || !has(s.store.Members, m.Self))
		hasNewName := m.Blank && !m.HasKit && len(s.store.KitHosts) > 0 && !s.isGone(m.Self) && !s.HasFile
		hasNewAddress := m.Blank && m.Self == Member{} && (m.Packaged == nil || !s.HasFile)
		return hasMappedKit || hasNewName || hasNewAddress
	}
	hasSign := func(m Master) bool { return m.Disk.State != NoData || len(m.Listening) > 0 }
	fresh, old := s.where(isNew), s.withoutGone(s.store.Members)
	isAllLost := len(s.sides) == 0 && !slices.ContainsFunc(s.masters, hasSign)
	if s.Mapped || !isAllLost || len(fresh) == 0 || len(old) == 0 {
		return Choice{}, false
	}
	found := fmt.Sprintf("No master has data, and the backups have no member with the name and address of %s.",
		list(hosts(fresh)))
	moves, isComplete := s.pair(old)
	entries, gone := MapFlags(moves)
	if !isComplete {
		next := hint.F("type it on a master; or, if all are lost, name a new machine for each of %s: "+
			"{steward recover --ssh HOSTS}; or give each its new address: {steward recover --map %s}",
			list(labels(old)), joinFlag(entries))
		return refusal(found, next), s.Point == "" && len(fresh) == len(s.masters)
	}
	if s.NoLock && len(moves) > 1 {
		return s.moveOneByOne(found, moves), true
	}
	return Choice{
		Order: Order{Action: AskMap}, Found: found, Moves: moves,
		Does:  "Restore the cluster from the store, with these names and addresses.",
		Loses: "Writes that had not reached the store are lost. The old masters must never start again.",
		Next: hint.F("if the old masters are lost for good: {steward recover --map %s --gone %s}",
			joinFlag(entries), joinFlag(gone)),
	}, true
}

// pair gives each old member a master: the one with its name or address, or else the next that is left. If
// the numbers differ or an address is unknown, some entries have placeholders.
func (s *scene) pair(old []Member) (moves []Move, isComplete bool) {
	old = slices.Clone(old)
	slices.SortFunc(old, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	isOwn := func(m Master, member Member) bool { return m.Self.is(member) || m.KitName == member.Name }
	left := s.where(func(m Master) bool {
		return !slices.ContainsFunc(old, func(member Member) bool { return isOwn(m, member) })
	})
	isComplete = len(old) == len(s.masters)
	for _, member := range old {
		m := Master{KitName: "NAME"}
		i := slices.IndexFunc(s.masters, func(m Master) bool { return isOwn(m, member) })
		if i >= 0 {
			m = s.masters[i]
		} else if len(left) > 0 {
			m, left = left[0], left[1:]
		}
		move := Move{Old: member.Name, New: member.Name, Address: cmp.Or(m.Address, "IP")}
		if slices.Contains(s.store.KitHosts, member.Name) { // it is named after its machine, as by kubeadm
			move.New = cmp.Or(m.KitName, m.Self.Name)
		}
		isComplete = isComplete && m.Address != ""
		moves = append(moves, move)
	}
	return moves, isComplete
}
