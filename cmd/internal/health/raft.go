package health

import (
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

const (
	lagWarning = 1000 // raft entries

	// lagCritical is how many entries a member may have to apply before it refuses writes (etcd,
	// v3_server.go: maxGapBetweenApplyAndCommitIndex). It is also how many the leader keeps for members that
	// lag: behind that, they need the whole database.
	lagCritical = 5000

	// window is over which time changes of leader are counted and latencies are measured.
	window      = 15 * time.Minute
	flappingMin = 3 // changes of leader in the window
)

// leader judges whether all members follow one leader, in one term.
func (j *judge) leader() {
	if len(j.up) == 0 {
		return
	}
	var without []*probe.Answer
	for _, a := range j.ours() {
		if a.Leader == 0 {
			without = append(without, a)
		}
	}
	if j.agreed.Leader == 0 {
		next := j.advice.Recover()
		if j.isApart() || next.IsZero() {
			next = hint.F("%s; if there is still no leader, %s", inSeconds, checkPeers)
		}
		j.add(Critical, NoLeader, 0, draft{
			Text:     "no member that answers knows a leader",
			Evidence: j.names(without), Next: next, Confidence: Likely, Recoverable: !j.isApart(),
		})
		return
	}
	if len(without) > 0 {
		j.add(Warning, NoLeader, 0, draft{
			Text: "some members know no leader", Evidence: j.names(without), Confidence: Likely,
			Next: hint.F("%s; if it persists, their peer ports do not reach the leader, so on their hosts: {steward doctor}",
				inSeconds),
		})
	}
	for _, a := range j.ours() {
		if a.Leader != 0 {
			j.follower(a, j.leading())
		}
	}
}

// follower judges whom a member follows. leader is the agreed leader's answer, or nil.
func (j *judge) follower(a, leader *probe.Answer) {
	evidence := fmt.Sprintf("term %d, leader %s; most follow %s", a.Term, j.name(a.Leader),
		j.name(j.agreed.Leader))
	isRival := func(d probe.Difference) bool {
		return d.Sign == probe.SignLeaders && (d.A == a && d.B == leader || d.A == leader && d.B == a)
	}
	switch {
	case j.sides.StateOf(a.MemberID) == probe.MemberStuck: // a finding of its own
	case a.Leader != j.agreed.Leader && slices.ContainsFunc(j.sides.Differences, isRival):
		j.add(Critical, "leader-differs", a.MemberID, draft{
			Text:     "follows another leader, and has a quorum too: these are two clusters",
			Evidence: evidence, Confidence: Likely,
			Next: hint.F("check again: {steward health}; if it persists: {steward backup create}; to see where each member was restored from, on each host: {steward doctor}"),
		})
	case a.Leader != j.agreed.Leader:
		j.add(Warning, "leader-differs", a.MemberID, draft{
			Text: "follows another leader than most", Evidence: evidence, Confidence: Likely,
			Next: hint.F("an election looks the same for a moment, so %s", inSeconds),
		})
	case leader != nil && a.Term != leader.Term && (a.After.Term == 0 || a.After.Term != leader.After.Term):
		j.add(Warning, "term-differs", a.MemberID, draft{
			Text:     "is in another term than the leader",
			Evidence: fmt.Sprintf("term %d, the leader's is %d", a.Term, leader.Term), Confidence: Likely,
			Next: hint.F("%s; if it persists, its peer port can be reached in one direction only", inSeconds),
		})
	}
}

// flapping judges how often the leader changed recently.
func (j *judge) flapping() {
	if changes, from := j.History.changes(j.View, j.agreed, j.Now.Add(-window)); changes >= flappingMin {
		j.add(Warning, "leader-flapping", 0, draft{
			Text:     fmt.Sprintf("the leader changed %d times in %s", changes, span(j.Now.Sub(from))),
			Evidence: "the leader is " + j.name(j.agreed.Leader),
			Next:     hint.F("check the leader's disk and the network between members, %s", onItsHost),
		})
	}
}

// lag judges which members are behind with receiving or applying entries.
func (j *judge) lag() {
	leader := j.leading()
	for _, a := range j.ours() {
		if n := a.Unapplied(); n >= lagWarning {
			severity, text := Warning, "lags in applying committed entries"
			if n >= lagCritical {
				severity, text = Critical, "lags so far in applying committed entries that it refuses writes"
			}
			j.add(severity, "lag", a.MemberID, draft{
				Text: text, Evidence: fmt.Sprintf("%d raft entries", n),
				Next: hint.F("check its disk and CPU, %s", onItsHost), Confidence: Likely,
			})
		}
		if leader == nil || a.Learner {
			continue // the finding about a learner has its lag
		}
		if n := a.Behind(leader); n >= lagWarning {
			text := "lags behind the leader"
			if n >= lagCritical {
				text = "lags so far behind the leader that it will need the whole database"
			}
			j.add(Warning, "lag", a.MemberID, draft{
				Text: text, Evidence: fmt.Sprintf("%d raft entries", n),
				Next: hint.F("check the network to it and its disk, %s", onItsHost), Confidence: Likely,
			})
		}
	}
}

// stuck judges members that run and do nothing, while the others go on without them.
func (j *judge) stuck() {
	for i := range j.View.Answers {
		a := &j.View.Answers[i]
		f := draft{Text: "runs, but applies nothing: its disk probably hangs", Confidence: Likely, Next: stopStuck}
		switch {
		case a.Err == nil && a.ClusterID == j.agreed.ClusterID &&
			j.sides.StateOf(a.MemberID) == probe.MemberStuck:
			f.Evidence = fmt.Sprintf("it stays at entry %d of term %d, and the others are further", a.Applied, a.Term)
			j.add(Warning, "member-stuck", a.MemberID, f)
		case j.hangs(a):
			f.Evidence = "it takes requests, and does not finish them; so does a member during a defragmentation"
			j.add(Warning, "member-stuck", a.Named, f)
		}
	}
}

var stopStuck = hint.F("on its host, check the disk of etcd's data; if that hangs, stop etcd, so that its clients move on; then: {steward health}")

// hangs reports whether an endpoint is that of a member which is too stuck even for its status.
func (w *adviser) hangs(a *probe.Answer) bool {
	return a.Hangs && a.Named != 0 && w.agreed.Quorum && w.view.ByID(a.Named) == nil
}

// isHanging reports whether a member is stuck in either way.
func (w *adviser) isHanging(id uint64) bool {
	return w.sides.StateOf(id) == probe.MemberStuck ||
		slices.ContainsFunc(w.view.Answers, func(a probe.Answer) bool { return a.Named == id && w.hangs(&a) })
}
