package recovery

import (
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
)

// equip gives blank machines the configuration with which they find the store.
func (s *scene) equip() (Choice, bool) {
	for _, m := range s.masters {
		switch {
		case m.Blank && m.Store.isUnread():
			return refusal(fmt.Sprintf("%s is an empty machine, and cannot read the store: %s.", m.Host, m.Store.problem()),
				hint.Parse(m.Store.Advice)), true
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
		return s.evidenced(Choice{}), true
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

// fetchKit gives a blank machine its settings and certificates, if there is a cluster that it could then ask,
// or data that it could then start on.
func (s *scene) fetchKit() (Choice, bool) {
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
			return s.evidenced(Choice{}), true
		case len(m.Sides) == 0:
			return refusal(found+" The store has no node kit of its name, so it cannot ask them.",
				hint.Plain("type it on a master first; once the cluster has a quorum, type it here again")), true
		}
	}
	return Choice{}, false
}

// enrollPlanner comes before other masters join a cluster that a new machine has restored. They trust that
// restore only once the machine is in the roster.
func (s *scene) enrollPlanner() (Choice, bool) {
	for _, m := range s.masters {
		side := s.sideOf(m.Self)
		isUntrusted := m.Unfinished.Planned && m.Unfinished.NeedsCode && s.Point == ""
		if isUntrusted && side != nil && side.Quorum && len(side.Members) < len(s.masters) {
			return s.finish(*side)
		}
	}
	return Choice{}, false
}
