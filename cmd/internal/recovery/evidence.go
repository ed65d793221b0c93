package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// refuseIfHindered is the rule for every step that a diagnosis has led to. A step that loses nothing may be
// tried. Any other step, question or verdict needs that no master is kept from working by something other
// than its data.
func (s *scene) refuseIfHindered(c Choice) Choice {
	lacksDaemon := func(m Master) bool { return m.Unfinished.DaemonDown && m.Login != nil }
	if c.Action == Finish && slices.ContainsFunc(s.masters, lacksDaemon) { // setup gives stewardd the login
		return s.askForLogin(c)
	}
	if c.Action.Weight() == Start.Weight() {
		return c
	}
	var hindered []Master
	var causes []host.Cause
	for _, m := range s.masters {
		cause := s.hindrance(m, c)
		if cause != nil {
			hindered = append(hindered, m)
			causes = appendCause(causes, m, cause)
			causes[len(causes)-1].Rank = cmp.Or(cause.Rank, host.RankStart)
		}
	}
	if len(hindered) > 0 {
		causes = ranked(append(ownCauses(hindered), causes...))
		return s.leaveToPerson(hindered, causes[0]).because(causes)
	}
	return s.askForLogin(c)
}

// hindrance returns what a person must see to on a master before a choice stands; nil if there is nothing.
func (s *scene) hindrance(m Master, c Choice) *host.Cause {
	isMisdirection := func(c host.Cause) bool { return c.IsMisdirection() }
	switch {
	case m.Foreign != "", s.isOverruled(m):
		return nil
	case m.Obstacle != nil && s.isInTheWay(m, c):
		return m.Obstacle
	case !s.hasQuorum() && slices.ContainsFunc(m.Faults, isMisdirection):
		return &m.Faults[slices.IndexFunc(m.Faults, isMisdirection)]
	case m.Disk.State == NotChecked:
		return &host.Cause{Kind: host.OfUnknown, Holds: true, Text: "the check of the data has failed: " + m.Disk.Unchecked}
	case s.tried(StartAdded, m.Host) && m.Ended != nil:
		return m.Ended
	case m.Disk.State == Sound && s.tried(Start, m.Host) && !s.hasEvidenceAgainst(m):
		silent := &host.Cause{Kind: host.OfUnknown, Text: "etcd has no process, and has left no error", Holds: true, Rank: host.RankSymptom}
		return cmp.Or(m.Unstarted, m.Ended, silent)
	}
	return nil
}

// isOverruled reports whether a flag says what to do with a master's data, whatever has been found.
func (s *scene) isOverruled(m Master) bool { return s.Insists || s.Point != "" || s.isGivenUp(m.Self) }

// isInTheWay reports whether a master's obstacle matters. An etcd that runs meets one only at its next start.
func (s *scene) isInTheWay(m Master, c Choice) bool {
	isRestarted := c.Action.Weight() == Restore.Weight() ||
		(c.Action == Rejoin && slices.Contains(c.On, m.Host))
	switch {
	case m.Obstacle.IsMisdirection():
		return true
	case m.Obstacle.Kind == host.OfData: // new data ends it
		return false
	case m.Obstacle.Kind == host.OfCertificates && s.hasQuorum() && m.Disk.State != Sound:
		return false // a rejoin issues the certificates that are missing, and checks the others first
	}
	return m.Disk.State != InUse || isRestarted
}

// hasEvidenceAgainst reports whether a sound disk is known to be of no use. A failed start alone does not
// show that.
func (s *scene) hasEvidenceAgainst(m Master) bool {
	disowns := func(side Side) bool { return side.Quorum && !m.Disk.belongs(side) }
	isRefused := (m.Ended != nil && m.Ended.Kind == host.OfData) || s.wasRemoved(m)
	return isRefused || slices.ContainsFunc(s.sides, disowns)
}

// wouldFailAgain reports whether the last start has failed, and an obstacle is still there. An error alone
// may be of a cause that has been removed since, so only another start can tell.
func (s *scene) wouldFailAgain(m Master) bool {
	return m.Ended != nil && m.Obstacle != nil && !s.isOverruled(m)
}

func (s *scene) hasQuorum() bool {
	return slices.ContainsFunc(s.sides, func(side Side) bool { return side.Quorum })
}

// leaveToPerson refuses. It names the flag that overrules the refusal, unless new data would meet the same
// cause.
func (s *scene) leaveToPerson(hindered []Master, first host.Cause) Choice {
	var members []Member
	for _, m := range hindered {
		members = append(members, Member{Name: cmp.Or(m.Self.Label(), m.Host)})
	}
	best, where := byProgress(hindered)[0], list(hosts(hindered))
	found := fmt.Sprintf("etcd would not work on %s, even with new data.", where)
	overrule := hint.F("to give up the data there all the same: {steward recover --wiped %s}", joinFlag(labels(members)))
	switch state := best.Disk.State; {
	case state == Sound:
		found = fmt.Sprintf("etcd does not start on %s, although the data there is sound.", where)
	case state == NotChecked:
		found = fmt.Sprintf("The data of %s could not be checked.", where)
	case state == InUse && first.ID == host.Plaintext:
		found = fmt.Sprintf("etcd runs on %s, but its settings do not fit the member list.", where)
	case state == InUse && first.IsMisdirection():
		found = fmt.Sprintf("etcd runs on %s, but not on its data or at its address.", where)
		if best.Doubt != nil && len(s.sides) == 1 { // beside another side, that flag would choose one
			overrule = acceptAdvice(best.Self.Label())
		}
	case state == NoData:
		overrule = hint.F("if the cause does not apply: {steward recover --wiped %s}", joinFlag(labels(members)))
	}
	hasData := best.Disk.State == Sound || best.Disk.State == Damaged
	switch {
	case (hasData || first.ID == host.Plaintext || first.ID == v2Content) && !s.mayEndWithNewData(first),
		hasData && !s.hasQuorum() && s.isOvertaken(best):
		return refusal(found, removeCause)
	case hasData && !s.hasQuorum():
		overrule = hint.F("to restore from that data all the same: {steward recover --use %s}", best.Self.Label())
	}
	return refusal(found, hint.F("%s; %s", removeCause, overrule))
}

// isOvertaken reports whether another disk or member of a master's cluster is known to have more writes.
func (s *scene) isOvertaken(m Master) bool {
	hasMore := func(other Master) bool {
		d := other.Disk
		return d.Cluster == m.Disk.Cluster && d.Revision > max(m.Disk.Reach, m.Disk.Revision)
	}
	return slices.ContainsFunc(s.masters, hasMore) || s.answersFurther([]Master{m}) != nil
}

// askForLogin keeps members that only want a password from counting as lost.
func (s *scene) askForLogin(c Choice) Choice {
	refused := s.where(func(m Master) bool { return m.Login != nil })
	isInsisted := c.Action.Weight() == Restore.Weight() && (s.Insists || len(s.Gone)+len(s.Wiped) > 0)
	awaitsComparison := c.Action == AskHistory && c.Patience > 0
	if len(refused) == 0 || isInsisted || (s.hasQuorum() && c.Action.Weight() == 0 && !awaitsComparison) {
		return c
	}
	login := refused[0].Login
	if !login.Missing {
		return refusal("etcd runs, and refuses the login: "+login.Reason+".", login.Advice)
	}
	return Choice{
		Order: Order{Action: AskLogin}, Found: "etcd runs, and wants a user and a password.",
		Next: hint.F("{steward recover --user root --password-file FILE}"),
	}
}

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

// refuseIfUnread holds a step back that a fact which could not be read might forbid. A flag overrules that,
// since each step's own command checks again.
func (s *scene) refuseIfUnread(c Choice) Choice {
	on := s.where(func(m Master) bool { return slices.Contains(c.On, m.Host) })
	// A plan stops members on purpose.
	isRelease := c.Action == Start && slices.ContainsFunc(on, func(m Master) bool { return m.Held })
	if len(on) == 0 || s.Insists || s.Point != "" || (c.Action.Weight() <= Start.Weight() && !isRelease) {
		return c
	}
	switch plan := s.unreadPlan(); {
	case plan != "" && s.store.isUnread():
		return refusal(c.Found+" The repair needs the store, which cannot be read: "+s.store.problem()+".",
			hint.F("%s; then type this command again", s.store.repair())).because(c.Causes)
	case plan != "":
		return refusal(c.Found+" A plan may be unfinished, and cannot be read: "+plan+".",
			hint.F("type this command again; if the plan stays unreadable: {steward plan list}"))
	}
	return c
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
