package recovery

import (
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// adviseOnK0s chooses the steps that a person types on k0s. A controller sees only its own member, and
// whether the others' peer ports are open. So the steps come with a condition, which names what is unknown.
func (s *scene) adviseOnK0s() (Choice, bool) {
	all := s.where(func(m Master) bool { return m.Controller != nil })
	failing := s.where(func(m Master) bool { return m.Controller != nil && !s.serves(m) })
	switch {
	case len(all) == 0:
		return Choice{}, false
	case s.Mapped:
		return refusal("steward does not change the addresses of k0s.",
			hint.Plain(`see "Other addresses" in docs/restore/k0s.md`)), true
	case s.Point != "" || s.Use == UseStore:
		return typed("You have asked for a restore.", "To go there", s.restoreSteps(all[0]), hint.Text{}), true
	case len(failing) == 0:
		return s.absentControllers(*s.sideOf(all[0].Self))
	}
	m := byProgress(failing)[0]
	found, others := s.describeController(m), list(s.peersOf(m))
	isLost := m.Disk.State == NoData || s.isApart(m) || s.isGivenUp(m.Self)
	isLast := len(m.Listening) == 0 && len(s.store.Members) > 0 && len(failing) == len(all)
	askOthers := hint.F("to see what another controller has, type there: %s", recoverThere)
	switch {
	case isLost && isLast && others == "":
		return typed(found, "To restore the store", s.restoreSteps(m), hint.Text{}), true
	case isLost && isLast:
		return typed(found, "Only if the data of "+others+" is lost too", s.restoreSteps(m), askOthers), true
	case isLost, m.Disk.State == Damaged && len(m.Listening) > 0:
		return typed(found, "If another controller has a quorum", m.Controller.JoinSteps(m.Host), askOthers), true
	case m.Disk.State == NotChecked:
		return refusal(found, doctorThere), true
	case m.Disk.State == InUse && m.Disk.Revision == 0: // a restore may have left its data behind
		return refusal(found, hint.F("start k0s on the other controllers; if it runs there, or they are lost, have this data checked: {k0s stop}; {steward recover}")), true
	case m.Disk.State == Sound:
		return refusal(found, hint.F("on %s: %s; if etcd then does not run: %s; if the other controllers are lost for good: {steward restore survivor}",
			m.Host, hint.Join("; ", m.Controller.ResetFailed(), hint.F("{k0s start}")), doctorThere)), true
	}
	return typed(found, "Only if most controllers are lost for good", m.Controller.SurvivorSteps(m.Host), askOthers), true
}

// typed returns steps for a person.
func typed(found, condition string, steps []hint.Text, otherwise hint.Text) Choice {
	c := refusal(found, otherwise.Or(hint.Plain("type the steps above")))
	c.Does, c.ByHand = "Nothing by itself. "+condition+", type these steps:", steps
	return c
}

// absentControllers leads to the voters that do not take part in a quorum.
func (s *scene) absentControllers(side Side) (Choice, bool) {
	absent := list(labels(slices.DeleteFunc(slices.Clone(side.Voters), side.Has)))
	return refusal("The cluster has a quorum, but "+absent+" does not take part.",
		hint.F("on %s, or on a new machine after the steps of the recovery card: %s; to do without it: {k0s etcd leave --peer-address ADDRESS}",
			absent, recoverThere)), absent != ""
}

// serves reports whether a controller's member has a quorum in the person's cluster.
func (s *scene) serves(m Master) bool {
	side := s.sideOf(m.Self)
	return side != nil && side.Quorum && !s.isApart(m) && !s.isGivenUp(m.Self)
}

// isApart reports whether a controller's data is not that of the cluster in the store, nor restored from it.
// Without data, k0s begins a cluster of one, which on the first controller even has the old ID.
func (s *scene) isApart(m Master) bool {
	voters, isBreak := m.Disk.Voters, s.store.Break
	if side := s.sideOf(m.Self); side != nil {
		voters, isBreak = side.Voters, isBreak || side.IsBreak
	}
	isBehind := s.store.Revision > max(m.Disk.Revision, m.Disk.Reach)
	isAlone := len(voters) == 1 && len(s.store.Members) > 1
	isOther := m.Disk.Cluster != "" && s.store.Cluster != "" && m.Disk.Cluster != s.store.Cluster
	return (isAlone || isOther) && (isBehind || isBreak) &&
		!probe.DataReplaces(m.Disk.Revision, s.store.Revision)
}

// peersOf names the other members that the store or a controller's data lists.
func (s *scene) peersOf(m Master) []string {
	return slices.Compact(labels(slices.DeleteFunc(slices.Concat(s.store.Members, m.Disk.Voters), m.Self.is)))
}

func (s *scene) describeController(m Master) string {
	found := fmt.Sprintf("etcd runs on %s, without a quorum.", m.Host)
	switch {
	case s.isGivenUp(m.Self):
		found = fmt.Sprintf("You have said that the data of %s is lost.", m.Host)
	case s.isApart(m):
		found = fmt.Sprintf("The data on %s is not that of the cluster in the store.", m.Host)
	case m.Disk.State == InUse && m.Disk.Revision == 0:
		found = fmt.Sprintf("etcd runs on %s, but does not answer.", m.Host)
	case m.Disk.State == NotChecked:
		found = fmt.Sprintf("The data of %s could not be checked.", m.Host)
	case m.Disk.State != InUse:
		found = fmt.Sprintf("etcd does not run on %s, and %s is %s.", m.Host, m.Disk.Dir, m.Disk.State)
	}
	if len(m.Listening) > 0 {
		return found + " The peer port is open on " + list(m.Listening) + "."
	}
	if others := s.peersOf(m); len(others) > 0 {
		return found + " No peer port is open on " + list(others) + "."
	}
	return found
}

func (s *scene) restoreSteps(m Master) []hint.Text {
	flags := slices.Clone(s.PointFlags)
	if len(s.Gone) > 0 {
		flags = append(flags, "--single")
	}
	if m.Store.NeedsIdentity && !s.HasIdentity {
		flags = append(flags, "--identity", "FILE")
	}
	return m.Controller.RestoreSteps(m.Host, flags)
}
