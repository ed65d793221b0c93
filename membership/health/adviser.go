package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/gate"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/maintain"
)

const (
	inSeconds = "check again in 10 seconds: steward health"
	inAMinute = "check again in a minute: steward health"
	onItsHost = "on its host: steward doctor"

	restoreSurvivor = "steward restore survivor"

	// checkPeers is for members that answer here and do not reach each other.
	checkPeers = "check the peer certificates, the firewall between the peer ports and the clocks, on each " +
		"of their hosts: steward doctor"
)

// steps joins the steps that are not empty.
func steps(all ...string) string {
	return strings.Join(slices.DeleteFunc(all, func(s string) bool { return s == "" }), "; ")
}

// when returns a command under a condition, or "" without a command.
func when(condition, command string) string {
	if command == "" {
		return ""
	}
	return condition + ": " + command
}

// firstStep returns what must be done before a change that is refused now.
func (w *adviser) firstStep() string {
	next := w.advice.Next()
	if strings.HasPrefix(next, "steward member replace ") ||
		strings.HasPrefix(next, "steward member remove ") {
		// Only its operator knows whether that member will come back.
		return "start etcd on every member; if one is permanently lost: " + next
	}
	return cmp.Or(next, inAMinute)
}

// refill returns what to do about the first voter that is missing.
func (w *adviser) refill() string {
	for _, m := range w.agreed.Members {
		if !m.Learner && !w.answers(m) {
			return steps("start etcd on "+w.name(m.ID), w.ifLost(m.ID))
		}
	}
	return inSeconds
}

// ifLost returns what to do about a member that does not come back. Right after an election, that is unknown.
func (w *adviser) ifLost(id uint64) string {
	return cmp.Or(when("if it is permanently lost", cmp.Or(w.advice.Lost(id), w.advice.Next())), inAMinute)
}

// askOurs returns the command that asks only members of this cluster which answer, or "".
func (w *adviser) askOurs() string {
	var ours []string
	for _, a := range w.ours() {
		ours = append(ours, a.Endpoint)
	}
	if len(ours) == 0 {
		return ""
	}
	slices.Sort(ours)
	return "steward health --endpoints " + strings.Join(slices.Compact(ours), ",")
}

// otherCluster returns what to do about an answer of another cluster. At the address of a member, that one's
// machine still has old data.
func (w *adviser) otherCluster(d probe.Dissent) string {
	for _, m := range w.agreed.Members {
		if !m.Leads(d.Endpoint) {
			continue
		}
		if way := w.advice.Lost(m.ID); way != "" {
			return "the machine of " + w.name(m.ID) +
				" runs etcd with the data of another cluster; if those are not needed: " + way
		}
	}
	return "ask one cluster at a time: " + w.askOurs()
}

// readvertise returns how a member gets a client URL that leads to it.
func (w *adviser) readvertise(id uint64) string {
	m, _ := w.agreed.Member(id)
	return cmp.Or(w.advice.Readvertise(id), "on its host, set --advertise-client-urls to "+m.AtPeer()+
		" and restart etcd")
}

// diverged returns what to do if members hold different data. No program can tell which history is right:
// most members may have the wrong one. odd are those that differ from most.
func (w *adviser) diverged(odd ...uint64) string {
	all := []string{"steward backup create", "find out whose data is right (docs/operate/health.md, divergence)"}
	for _, id := range odd {
		all = append(all, when("if "+w.name(id)+" is wrong", w.advice.Differing(id, "its data differs")))
	}
	return steps(all...)
}

// allowed returns a command of maintenance if its gates accept it, with a reason if they want one, and
// otherwise what must be done first.
func (w *adviser) allowed(command string, gates []gate.Gate) string {
	if len(gates) == 0 {
		return command
	}
	if w.advice.Next() != "" {
		return w.firstStep()
	}
	if i := slices.IndexFunc(gates, func(g gate.Gate) bool { return !g.Force }); i >= 0 {
		return gates[i].Safe
	}
	return command + ` --force "the health check advises it"`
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
func (w *adviser) shrink(a *probe.Answer) string {
	compact, defrag := "", ""
	switch n := history(a); {
	case n > maintain.DefaultKeep:
		compact = "steward compact"
	case n > fewRevisions:
		compact = fmt.Sprintf("steward compact --keep %d", fewRevisions)
	}
	if compact != "" {
		compact = w.allowed(compact, compactGates(w.view))
	}
	full := float64(a.DBSize) >= quotaWarning*float64(a.Quota) // below that, etcd reuses free pages
	if full && (compact != "" || hasFreePages(a)) {
		defrag = w.allowed("steward defrag", defragGates(w.view))
	}
	if compact == defrag {
		defrag = "" // both wait for the same
	}
	if compact == "" && defrag == "" {
		return deleteKeys
	}
	return steps(compact, defrag, "if that is not enough, "+deleteKeys)
}

// nospace returns the way out of a full database. If `steward nospace` has nothing left to remove, keys or
// the quota come first.
func (w *adviser) nospace(member uint64) string {
	next := w.allowed("steward nospace", nospaceGates(w.view))
	a := w.view.ByID(member)
	if a == nil || history(a) > 0 || hasFreePages(a) || len(disarmGates(w.view)) == 0 {
		return next
	}
	return deleteKeys + "; then: " + next
}

// disarm returns how to disarm alarms. A voter that does not answer comes first: its data may differ.
func (w *adviser) disarm() string {
	gates := disarmGates(w.view)
	for _, m := range w.agreed.Members {
		if len(gates) > 0 && !m.Learner && w.view.ByID(m.ID) == nil {
			way := cmp.Or(w.advice.Lost(m.ID),
				w.advice.Differing(m.ID, "the alarm cannot be disarmed without it"))
			return steps("start etcd on "+w.name(m.ID), when("if it is permanently lost", way))
		}
	}
	return w.allowed("steward alarm disarm", gates)
}

func disarmGates(v *probe.View) []gate.Gate { return maintain.GatesOfDisarm(v, maintain.Alarms(v)) }

func defragGates(v *probe.View) []gate.Gate {
	return maintain.GatesOfDefrag(v, maintain.PlanDefrag(v, maintain.Rule{}), nil)
}

func compactGates(v *probe.View) []gate.Gate {
	_, gates := maintain.PlanCompact(v, maintain.CompactRule{Keep: maintain.DefaultKeep})
	return gates
}

func nospaceGates(v *probe.View) []gate.Gate {
	_, gates := maintain.PlanNospace(v, 0)
	return gates
}
