package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
)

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

// proposeMap is for a cluster of which only the store is left, and for machines at other addresses.
func (s *scene) proposeMap() (Choice, bool) {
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
