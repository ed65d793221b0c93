package health

import (
	"cmp"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/maintain"
	"etcd-steward/membership/quorum"
)

// adviser has a view and what follows from it. It names a command only if that would be accepted for the
// cluster as it was seen.
type adviser struct {
	view   *probe.View
	agreed probe.Agreement
	up     []*probe.Answer // one of each member that answers
	// state counts a voter as up unless something shows that it is down.
	state     quorum.State
	standings map[uint64]probe.Standing
	minority  bool // there is a quorum, and most of its voters do not answer here
	sides     probe.Grouping
	advice    *membership.Advice
}

func newAdviser(v *probe.View, advice *membership.Advice) adviser {
	w := adviser{
		view: v, agreed: v.Agreed(), up: v.Answering(), state: v.Votes(),
		standings: v.Standings(), minority: v.SeesMinority(), advice: advice, sides: probe.SidesOf(v),
	}
	for _, m := range w.agreed.Members {
		if !m.Learner && w.standings[m.ID].IsHidden() {
			w.state.Up++
		}
	}
	return w
}

func (w *adviser) name(id uint64) string { return w.agreed.NameOf(id) }

// names returns the names of the members that gave these answers, for a sentence.
func (w *adviser) names(answers []*probe.Answer) string {
	var all []string
	for _, a := range answers {
		all = append(all, w.name(a.MemberID))
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), ", ")
}

// ours returns the answers of the agreed cluster.
func (w *adviser) ours() []*probe.Answer {
	return slices.DeleteFunc(slices.Clone(w.up),
		func(a *probe.Answer) bool { return a.ClusterID != w.agreed.ClusterID })
}

// leading returns the answer of the agreed leader, or nil.
func (w *adviser) leading() *probe.Answer {
	if w.agreed.Leader == 0 {
		return nil
	}
	return w.view.ByID(w.agreed.Leader)
}

// answers reports whether a member of the agreed cluster answers.
func (w *adviser) answers(m probe.Member) bool {
	a := w.view.ByID(m.ID)
	return a != nil && a.ClusterID == w.agreed.ClusterID
}

// isApart reports whether enough voters for a quorum answer: if there is none, they do not reach each other.
func (w *adviser) isApart() bool {
	n := 0
	for _, m := range w.agreed.Members {
		if !m.Learner && w.answers(m) {
			n++
		}
	}
	return w.state.Voters > 0 && n >= w.state.Quorum
}

// isMisled reports whether a member's client URLs lead elsewhere, which is a finding of its own.
func (w *adviser) isMisled(id uint64) bool {
	m, ok := w.agreed.Member(id)
	return ok && probe.Misled(m, w.agreed.Members)
}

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
func when(condition string, command hint.Text) hint.Text {
	if command.IsZero() {
		return hint.Text{}
	}
	return hint.F("%s: %s", condition, command)
}

// firstStep returns what must be done before a change that is refused now.
func (w *adviser) firstStep() hint.Text {
	next := w.advice.Next()
	all := next.Steps()
	if len(all) > 0 && all[0].Condition == "" && all[0].Do.Has("member replace", "member remove") {
		// Only its operator knows whether that member will come back.
		return when("start etcd on every member; if one is permanently lost", next)
	}
	return next.Or(inAMinute)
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
	return when("if it is permanently lost", w.advice.Lost(id).Or(w.advice.Next())).Or(inAMinute)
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
	return w.advice.Readvertise(id).Or(
		hint.F("on its host, set --advertise-client-urls to %s and restart etcd", m.AtPeer()))
}

// allowed returns a command of maintenance if its gates accept it, with a reason if they want one, and
// otherwise what must be done first.
func (w *adviser) allowed(command hint.Text, gates []membership.Gate) hint.Text {
	if len(gates) == 0 {
		return command
	}
	if !w.advice.Next().IsZero() {
		return w.firstStep()
	}
	if i := slices.IndexFunc(gates, func(g membership.Gate) bool { return !g.Force }); i >= 0 {
		return gates[i].Safe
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
	if compact.Equal(defrag) {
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
			way := w.advice.Lost(m.ID).Or(w.advice.Differing(m.ID, "the alarm cannot be disarmed without it"))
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

// withoutStore adapts advice to a machine without a store. A new machine then joins by itself, and a restore
// takes a file. Setup comes only before the steps that cannot do without it.
func (j *judge) withoutStore(next hint.Text) hint.Text {
	var all []hint.Step
	ready := next.Has("setup")
	for _, step := range next.Steps() {
		switch {
		case step.Do.Has("member replace", "member add"):
			step = onNewMachine(step, j.joinURL(next.Has("member update")))
		case !ready && step.Do.Has("backup", "tls rotate"):
			all = append(all, hint.Step{Condition: "the next step needs a store", Do: hint.F("{steward setup}")})
			ready = true
		}
		all = append(all, step)
	}
	if next.Has("restore plan") {
		all = append(all, hint.Step{
			Condition: "if you only have a snapshot file", Do: hint.F("{steward restore plan --from-file FILE}"),
		})
	}
	return hint.Remedy(all...)
}

// onNewMachine returns a step that the joining machine takes by itself, with the help of the member at url.
func onNewMachine(step hint.Step, url string) hint.Step {
	step.Do = step.Do.Map(func(c hint.Command) hint.Command {
		if c.Is("member replace", "member add") {
			c.Words = append(c.Words, "--endpoints", url)
		}
		return c
	})
	switch {
	case step.Machine != "":
		step.Machine += ", typed there"
	case step.Condition != "" && step.Do.Has("member replace"):
		return hint.Step{Machine: "on its machine or a new one, " + step.Condition, Do: step.Do}
	default:
		step.Machine = "on the new machine"
	}
	return step
}

// joinURL returns the client URL of a voter, for another machine. If the only one is still to leave
// localhost, its host is a placeholder.
func (w *adviser) joinURL(leavesLocalhost bool) (url string) {
	for _, a := range w.view.Answers {
		if a.Err != nil || a.Learner || a.Proxy || a.ClusterID != w.agreed.ClusterID ||
			w.sides.StateOf(a.MemberID) == probe.MemberDiverged {
			continue
		}
		// The leader is least likely to be the member that is replaced.
		if !address.IsLoopback(a.Endpoint) && (address.IsLoopback(url) || a.MemberID == w.agreed.Leader) {
			url = a.Endpoint
		}
		url = cmp.Or(url, a.Endpoint)
	}
	if scheme, _, _ := strings.Cut(url, "://"); leavesLocalhost && address.IsLoopback(url) {
		return scheme + "://THIS_HOST" + url[strings.LastIndex(url, ":"):]
	}
	return url
}
