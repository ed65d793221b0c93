package health

import (
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// quorum judges whether the cluster can commit, and which failures it still tolerates.
func (j *judge) quorum() {
	s, evidence := j.state, j.View.State().String()
	if j.minority {
		evidence = fmt.Sprintf("%d voters, %d down, quorum %d", s.Voters, s.Voters-s.Up, s.Quorum)
	}
	switch {
	case len(j.agreed.Members) == 0 && len(j.up) > 0 && j.agreed.Leader == 0:
		j.add(Critical, QuorumLost, 0, draft{
			Text: "no quorum: nothing can be written", Evidence: "no member that answers knows a leader",
			Next: j.advice.Recover(), Confidence: Likely,
		})
		return
	case len(j.agreed.Members) == 0:
		return
	case !j.agreed.Quorum && !s.CanCommit():
		f := draft{
			Text: "no quorum: nothing can be written", Evidence: evidence,
			Next:       j.advice.Recover().Or(checkPeers),
			Confidence: Likely, // members may reach each other
		}
		if j.isApart() {
			f.Text = "no quorum, although enough members answer: " +
				"they do not reach each other, or an election is in progress"
			f.Next = checkPeers
		}
		j.add(Critical, QuorumLost, 0, f)
		return
	case !j.agreed.Quorum && slices.ContainsFunc(j.up,
		func(a *probe.Answer) bool { return !a.Learner && a.Leader != 0 }):
		f := draft{
			Text:       "a majority follows one leader, but no linearizable read came back",
			Evidence:   evidence,
			Next:       hint.F("check the load and the disks, on the leader's host: {steward doctor}"),
			Confidence: Likely,
		}
		if j.agreed.Leader != 0 && j.leading() == nil {
			f.Text = "the leader, " + j.name(j.agreed.Leader) +
				", does not answer, and no linearizable read came back"
			f.Next = hint.F("%s; if the others did not elect another leader, %s", inSeconds, onItsHost)
		}
		j.add(Critical, "read-fails", 0, f)
	}
	j.tolerance(evidence)
}

// tolerance judges how many further voters may fail.
func (j *judge) tolerance(evidence string) {
	s, f, severity, kind := j.state, draft{Evidence: evidence}, Warning, Kind("fault-tolerance")
	grow := func(machine string) hint.Text {
		add := j.advice.Grow()
		if add.IsZero() && j.Owner != nil && j.Owner.Controller != nil { // k0s hides the other members
			add = j.Owner.Native(host.Add)
		}
		if add.IsZero() {
			return j.firstStep()
		}
		return hint.Step{Machine: machine, Do: add}.Text()
	}
	switch missing := s.Voters - s.Up; {
	case s.Voters == 1:
		severity, kind = Info, "single-voter"
		f.Text, f.Next = "one voter: its failure stops the cluster",
			grow("for two further machines, one after the other")
	case s.Voters == 2:
		f.Text, f.Next = "two voters: the failure of either stops the cluster",
			grow("add a third one on a new machine")
	case s.Tolerates() <= 0:
		f.Text, f.Next = "the failure of another voter stops the cluster", j.refill()
	case missing > 0:
		f.Text, f.Next = fmt.Sprintf("%d of %d tolerated failures already used", missing, s.Voters-s.Quorum),
			j.refill()
	case s.Voters%2 == 0:
		severity, kind = Info, "even-voters"
		f.Text, f.Next = s.Warning(), grow("add one more on a new machine")
	default:
		return
	}
	j.add(severity, kind, 0, f)
}

// membership judges whether all members agree on the cluster and its members.
func (j *judge) membership() {
	for _, d := range j.agreed.Dissent {
		f := draft{Text: d.Text, Evidence: "answer of " + d.Endpoint}
		switch d.About {
		case "cluster":
			i := slices.IndexFunc(j.up, func(a *probe.Answer) bool { return a.Endpoint == d.Endpoint })
			j.otherCluster(j.up[i], f)
		case "members":
			f.Next, f.Confidence = steps(inAMinute, when("if it persists, this member has another history",
				j.advice.Differing(d.Member, "it has another member list"))), Likely
			f.Recoverable = true
			j.add(Warning, "members-differ", d.Member, f)
		}
	}
}

const (
	learnerAge   = 10 * time.Minute // after which it was probably forgotten
	learnerStall = 5 * time.Minute  // without progress
)

// learners judges members that do not vote yet.
func (j *judge) learners() {
	for _, m := range j.agreed.Members {
		a, leader := j.view.ByID(m.ID), j.leading()
		if !m.Learner || m.Name == "" && a == nil {
			continue // never started, which is another finding
		}
		severity, f := Info, draft{
			Text: "is a learner: it does not vote",
			Next: when("this waits until it has caught up", j.advice.Promote(m.ID)).Or(j.firstStep()),
		}
		behind := uint64(0)
		if a != nil && leader != nil {
			behind = j.view.Lag(a)
			f.Evidence = fmt.Sprintf("%d raft entries behind the leader", behind)
		}
		since, moved := j.History.learner(m.ID)
		switch age, stalled := j.Now.Sub(since), j.Now.Sub(moved); {
		case since.IsZero():
		case behind > lagWarning && !moved.IsZero() && stalled >= learnerStall:
			severity = Warning
			f.Text = "is a learner and has made no progress for " + span(stalled)
			f.Next, f.Recoverable = steps(onItsHost, when("or remove it", j.advice.Remove(m.ID))), true
		case age >= learnerAge:
			severity, f.Text = Warning, "has been a learner for at least "+span(age)+", and was not promoted"
		}
		j.add(severity, "learner", m.ID, f)
	}
}

// uniteCutOff replaces the advice for a lost quorum while the store shows that the others have one. A restore
// of this member would split the cluster.
func (j *judge) uniteCutOff() {
	const recently = 90 * time.Second // a recorder's mark can be a minute old
	b := j.Backup
	if b == nil || j.agreed.Quorum || len(j.up) == 0 || j.Now.Sub(b.Through) > recently ||
		slices.ContainsFunc(j.up, func(a *probe.Answer) bool { return a.Revision >= b.ThroughRevision }) {
		return
	}
	next := hint.F("the others had a quorum %s ago, at revision %d, so restore nothing yet; check this machine's network, and again in two minutes: {steward health}",
		span(j.Now.Sub(b.Through)), b.ThroughRevision)
	j.unite(causeCutOff, next, QuorumLost, NoLeader)
}
