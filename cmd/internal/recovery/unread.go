package recovery

import (
	"fmt"
	"slices"

	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
)

// NoStore describes a master without a configured store.
func NoStore() Store { return Store{State: fact.Absent, KitStatus: fact.Found(false)} }

func (s Store) isUnread() bool { return s.State == fact.Unread }

// problem returns why the store is unread.
func (s Store) problem() string { return fact.Status{Why: s.Problem}.Reason() }

// repair is the advice for a store that is unread, or may lack its backups.
func (s Store) repair() hint.Text { return s.Advice.Or(hint.F("{steward backup list}")) }

// unreadPlan returns why nothing is known of an unfinished plan; "" if something is. Masters that have a
// store share their plans, so one answer is enough.
func (s *scene) unreadPlan() string {
	hasRead := func(m Master) bool { return m.Store.Configured && !m.PlanStatus.IsUnread() }
	unread := s.where(func(m Master) bool { return m.PlanStatus.IsUnread() })
	if len(unread) == 0 || slices.ContainsFunc(s.masters, hasRead) {
		return ""
	}
	return unread[0].PlanStatus.Reason()
}

// refuseIfUnread holds a step back that a fact which could not be read might forbid. A flag overrules that, since
// each step's own command checks again.
func (s *scene) refuseIfUnread(c Choice) Choice {
	on := s.where(func(m Master) bool { return slices.Contains(c.On, m.Host) })
	// A plan stops members on purpose.
	isRelease := c.Action == Start && slices.ContainsFunc(on, func(m Master) bool { return m.Held })
	if len(on) == 0 || s.Insists || s.Point != "" || (c.Action.Weight() <= Start.Weight() && !isRelease) {
		return c
	}
	m, plan := on[0], s.unreadPlan()
	switch {
	case plan != "" && s.store.isUnread():
		return refusal(c.Found+" The repair needs the store, which cannot be read: "+s.store.problem()+".",
			hint.F("%s; then type this command again", s.store.repair())).because(c.Causes)
	case plan != "":
		return refusal(c.Found+" A plan may be unfinished, and cannot be read: "+plan+".",
			hint.F("type this command again; if the plan stays unreadable: {steward plan list}"))
	case c.Action == Rejoin && m.Disk.State != NoData && m.Disk.SurplusStatus.IsUnread() && !s.isOverruled(m):
		c = refusal(c.Found+" "+m.Disk.describeUncompared(), hint.F("type this command again; "+
			"to give up the data there all the same: {steward recover --wiped %s}", m.Self.Label()))
		c.Patience = electionTime
	}
	return c
}

func (d Disk) describeUncompared() string {
	return fmt.Sprintf("%s may have writes that the cluster lacks, and could not be compared: %s.", d.Dir,
		d.SurplusStatus.Reason())
}

// refuseWithoutKits is for a machine whose next step depends on the node kits.
func refuseWithoutKits(m Master) Choice {
	return refusal(fmt.Sprintf("%s needs the node kits, which cannot be listed: %s.", m.Host,
		m.Store.KitStatus.Reason()), hint.F("type this command again; for more: {steward backup kit --list}"))
}

// describeUnread returns what a success has not looked at, in sentences that each begin with a space.
func (s *scene) describeUnread() (text string) {
	switch s.store.State {
	case fact.Unread:
		return " Its data was NOT COMPARED with the store, which cannot be read: " + s.store.problem() + "."
	case fact.Absent, fact.Read:
		if s.store.Incomplete != "" {
			text = " Its data was NOT COMPARED with all backups: " + s.store.Incomplete + "."
		}
	}
	if plan := s.unreadPlan(); plan != "" {
		text += " A plan may be unfinished, and cannot be read: " + plan + "."
	}
	return text
}

// NeedsKit reports whether the node kits can matter to a master: it is empty, or has only a kit's settings.
func (m Master) NeedsKit() bool { return m.Blank || (m.Held && m.Disk.State == NoData) }
