package health

import (
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// stuck judges members that run and do nothing, while the others go on without them.
func (j *judge) stuck() {
	for i := range j.View.Answers {
		a := &j.View.Answers[i]
		f := draft{Text: "runs, but applies nothing: its disk probably hangs", Confidence: Likely, Next: stopStuck}
		switch {
		case a.Err == nil && a.ClusterID == j.agreed.ClusterID && j.sides.StateOf(a.MemberID) == probe.MemberStuck:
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
