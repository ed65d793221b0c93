package health

import (
	"slices"
	"strings"

	"etcd-steward/internal/probe"
	"etcd-steward/membership"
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
