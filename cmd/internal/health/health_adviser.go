package health

import (
	"cmp"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/maintain"
)

var (
	inSeconds = hint.F("check again in 10 seconds: {steward health}")
	inAMinute = hint.F("check again in a minute: {steward health}")
	onItsHost = hint.F("on its host: {steward doctor}")

	restoreSurvivor = hint.F("{steward restore survivor}")

	// checkPeers is for members that answer here and do not reach each other.
	checkPeers = hint.F("check the peer certificates, the firewall between the peer ports and the clocks, on each of their hosts: {steward doctor}")
)

// steps joins the steps that are not empty.
func steps(all ...hint.Text) hint.Text { return hint.Join("; ", all...) }

// when returns a command under a condition, or nothing without a command.
func when(condition, command string) hint.Text {
	if command == "" {
		return hint.Text{}
	}
	return hint.F("%s: %s", condition, hint.Parse(command))
}

// firstStep returns what must be done before a change that is refused now.
func (w *adviser) firstStep() hint.Text {
	next := w.advice.Next()
	all := hint.Parse(next).Steps()
	if len(all) > 0 && all[0].Condition == "" && all[0].Do.Has("member replace", "member remove") {
		// Only its operator knows whether that member will come back.
		return when("start etcd on every member; if one is permanently lost", next)
	}
	return hint.Parse(next).Or(inAMinute)
}

// refill returns what to do about the first voter that is missing.
func (w *adviser) refill() hint.Text {
	for _, m := range w.agreed.Members {
		if !m.Learner && w.isHanging(m.ID) {
			return hint.F("%s is stuck: %s", w.name(m.ID), stopStuck)
		}
		if m.Learner || w.standings[m.ID] != probe.Down {
			continue
		}
		if a := w.stranger(m); a != nil {
			return w.rejoin(m, a).Or(inAMinute)
		}
		return w.ifLeft(m).Or(steps(hint.F("start etcd on %s", w.name(m.ID)), w.ifLost(m.ID)))
	}
	return inSeconds
}

// ifLost returns what to do about a member that does not come back. Right after an election, that is unknown.
func (w *adviser) ifLost(id uint64) hint.Text {
	if w.minority { // no change of members is accepted from here
		return hint.Text{}
	}
	return when("if it is permanently lost", cmp.Or(w.advice.Lost(id), w.advice.Next())).Or(inAMinute)
}

// ifLeft returns the removal of a further etcd's member whose host has left the main cluster: installers
// remove only the main member. It is empty for others, and if the two clusters have different addresses.
func (w *adviser) ifLeft(m probe.Member) hint.Text {
	isOutside := func(m probe.Member) bool { return !slices.ContainsFunc(w.view.Primary, m.SharesHost) }
	runsOutside := func(other probe.Member) bool { return w.answers(other) && isOutside(other) }
	if w.minority || !isOutside(m) || slices.ContainsFunc(w.agreed.Members, runsOutside) {
		return hint.Text{}
	}
	return when("the host of "+w.name(m.ID)+" is no longer in the main cluster; if it has left for good",
		w.advice.Remove(m.ID))
}

// askOurs returns the command that asks only members of this cluster which answer, if any.
func (w *adviser) askOurs() hint.Text {
	var ours []string
	for _, a := range w.ours() {
		ours = append(ours, a.Endpoint)
	}
	if len(ours) == 0 {
		return hint.Text{}
	}
	slices.Sort(ours)
	return hint.F("{steward health --endpoints %s}", strings.Join(slices.Compact(ours), ","))
}

// readvertise returns how a member gets a client URL that leads to it.
func (w *adviser) readvertise(id uint64) hint.Text {
	m, _ := w.agreed.Member(id)
	return hint.Parse(w.advice.Readvertise(id)).Or(
		hint.F("on its host, set --advertise-client-urls to %s and restart etcd", m.AtPeer()))
}

// allowed returns a command of maintenance if its gates accept it, with a reason if they want one, and
// otherwise what must be done first.
func (w *adviser) allowed(command hint.Text, gates []membership.Gate) hint.Text {
	if len(gates) == 0 {
		return command
	}
	if w.advice.Next() != "" {
		return w.firstStep()
	}
	if i := slices.IndexFunc(gates, func(g membership.Gate) bool { return !g.Force }); i >= 0 {
		return hint.Parse(gates[i].Safe)
	}
	return hint.F("{%s --force %s}", command, "the health check advises it")
}

const (
	// fewRevisions is how much history to keep if the default would remove nothing.
	fewRevisions = 100
	// worthFree is the share of free space from which a defragmentation is worthwhile.
	worthFree = 0.1

	deleteKeys = "delete keys that are not needed, or raise --quota-backend-bytes of every member, one by one"
)

// history returns how many revisions of a member a compaction could remove at most.
func history(a *probe.Answer) int64 {
	var compacted int64
	if a.Hash != nil {
		compacted = a.Hash.Compact // which may be of before the last compaction
	}
	if a.Metrics != nil {
		compacted = max(compacted, a.Metrics.Compacted)
	}
	return a.Revision - max(0, compacted)
}

func hasFreePages(a *probe.Answer) bool { return maintain.FreeShare(a) >= worthFree }

// shrink returns how a member's database becomes smaller. Commands without anything to remove are left out:
// an operator would repeat them again and again.
func (w *adviser) shrink(a *probe.Answer) hint.Text {
	var compact, defrag hint.Text
	switch n := history(a); {
	case n > maintain.DefaultKeep:
		compact = hint.F("{steward compact}")
	case n > fewRevisions:
		compact = hint.F("{steward compact --keep %d}", fewRevisions)
	}
	if !compact.IsZero() {
		compact = w.allowed(compact, compactGates(w.view))
	}
	full := float64(a.DBSize) >= quotaWarning*float64(a.Quota) // below that, etcd reuses free pages
	if full && (!compact.IsZero() || hasFreePages(a)) {
		defrag = w.allowed(hint.F("{steward defrag}"), defragGates(w.view))
	}
	if compact.String() == defrag.String() {
		defrag = hint.Text{} // both wait for the same
	}
	if compact.IsZero() && defrag.IsZero() {
		return steps(hint.Plain(deleteKeys), keepCompact(a))
	}
	return steps(compact, defrag, keepCompact(a), hint.F("if that is not enough, %s", deleteKeys))
}

// nospace returns the way out of a full database. If `steward nospace` has nothing left to remove, keys or
// the quota come first.
func (w *adviser) nospace(member uint64) hint.Text {
	next := w.allowed(hint.F("{steward nospace}"), nospaceGates(w.view))
	a := w.view.ByID(member)
	switch {
	case a == nil:
		return next
	case history(a) > 0 || hasFreePages(a) || len(disarmGates(w.view)) == 0:
		return steps(next, keepCompact(a))
	}
	return hint.F("%s; then: %s", deleteKeys, next)
}

// disarm returns how to disarm alarms. A voter that does not answer comes first: its data may differ.
func (w *adviser) disarm() hint.Text {
	gates := disarmGates(w.view)
	for _, m := range w.agreed.Members {
		if len(gates) > 0 && !m.Learner && w.view.ByID(m.ID) == nil {
			way := cmp.Or(w.advice.Lost(m.ID),
				w.advice.Differing(m.ID, "the alarm cannot be disarmed without it"))
			return steps(hint.F("start etcd on %s", w.name(m.ID)), when("if it is permanently lost", way))
		}
	}
	return w.allowed(hint.F("{steward alarm disarm}"), gates)
}

func disarmGates(v *probe.View) []membership.Gate {
	return maintain.GatesOfDisarm(v, maintain.Alarms(v))
}

func defragGates(v *probe.View) []membership.Gate {
	return maintain.GatesOfDefrag(v, maintain.PlanDefrag(v, maintain.Rule{}), nil)
}

func compactGates(v *probe.View) []membership.Gate {
	_, gates := maintain.PlanCompact(v, maintain.CompactRule{Keep: maintain.DefaultKeep})
	return gates
}

func nospaceGates(v *probe.View) []membership.Gate {
	_, gates := maintain.PlanNospace(v, 0)
	return gates
}
