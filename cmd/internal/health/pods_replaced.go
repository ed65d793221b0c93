package health

import (
	"cmp"
	"slices"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// follows reports whether a restore has put one answer's cluster in the place of another's. The revisions
// alone would say the same of an unrelated cluster that has got an old address.
func (j *judge) follows(restored, old *probe.Answer) bool {
	_, hasRestored := j.pods().IsReplaced[restored.ClusterID]
	_, hasOld := j.pods().IsReplaced[old.ClusterID]
	return restored.RestoredAfter(old) && (hasRestored && hasOld || side{old}.lists(restored))
}

// findSidesInPods returns the members of replaced clusters, and those of their successor that answer. The
// revisions come before the store, which returns to an old cluster that stewardd has reached for a while.
func (j *judge) findSidesInPods() (restored, old side) {
	all := slices.Concat(j.up, j.LeftOut)
	for _, a := range all {
		isReplaced, isStored := j.pods().IsReplaced[a.ClusterID]
		switch {
		case slices.ContainsFunc(all, func(b *probe.Answer) bool { return j.follows(b, a) }):
			old = append(old, a)
		case slices.ContainsFunc(all, func(b *probe.Answer) bool { return j.follows(a, b) }),
			isStored && !isReplaced:
			restored = append(restored, a)
		case isReplaced:
			old = append(old, a)
		}
	}
	return restored, old
}

// replacedInPods is critical even without the old members' quorum, which one more old volume brings back.
func (j *judge) replacedInPods() {
	restored, old := j.findSidesInPods()
	if len(old) == 0 {
		return
	}
	successor, next := "no member answers", hint.Plain("first get the restored cluster's pods to run")
	if len(restored) > 0 {
		successor, next = restored.describe(), hint.Text{}
	}
	next = steps(next, hint.Plain("join the replaced members to the restored cluster, which renames their data"))
	for _, a := range old {
		name := cmp.Or(self(a).Name, j.pods().Names[a.Endpoint])
		next = steps(next, recoverIf("for "+a.Endpoint, name))
	}
	j.add(Critical, SplitBrain, 0, draft{
		Text: "a cluster that was replaced still runs", Evidence: "restored: " + successor + "; replaced: " + old.describe(),
	})
	j.unite(CauseSplitBrain, next, SplitBrain, "single-voter", "even-voters", "fault-tolerance", QuorumLost, NoLeader,
		HistoryBreak, "history-unchecked", ClusterChanged, "cluster-differs", "unreachable", "peer-unreachable")
}
