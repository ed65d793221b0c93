package health

import (
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// succeeds reports whether this side was restored from the cluster that gave an answer. That one knows the
// same machines, and has the longer raft log or the higher revision: a restore begins a new log.
func (s side) succeeds(a *probe.Answer) bool {
	if len(s) == 0 || a.ClusterID == s[0].ClusterID || a.RestoredAfter(s[0]) || !(side{a}).lists(s[0]) {
		return false
	}
	return s[0].RestoredAfter(a) || a.Applied > s[0].Applied || a.Revision > s.revision()
}

func (s side) revision() (highest int64) {
	for _, a := range s {
		highest = max(highest, a.Revision)
	}
	return highest
}

// laterWrites compares the old side with the restored one. A lower revision proves nothing, since the
// restored side has its own writes.
func laterWrites(old, restored side) string {
	if old.revision() > restored.revision() {
		return "has later writes"
	}
	return "may have later writes"
}

// saveLaterWrites is empty unless the old side certainly has some.
func saveLaterWrites(old, restored side) hint.Text {
	if old.revision() <= restored.revision() {
		return hint.Text{}
	}
	return hint.F("to keep the later writes, first stop the old etcd, and there: {steward restore survivor --from DATA_DIR --to survivor.db}").Elsewhere()
}

// stranger returns the answer of another cluster's etcd on a member's machine, or nil.
func (w *adviser) stranger(m probe.Member) *probe.Answer {
	for i := range w.view.Answers {
		a := &w.view.Answers[i]
		if a.Err == nil && a.ClusterID != w.agreed.ClusterID && m.IsAt(a) {
			return a
		}
	}
	return nil
}

// otherCluster judges an answer of another cluster.
func (j *judge) otherCluster(a *probe.Answer, f draft) {
	ours, member := side(j.ours()), a.MemberID
	f.Next = j.view.Separate(j.askOurs())
	i := slices.IndexFunc(j.agreed.Members, func(m probe.Member) bool { return m.IsAt(a) })
	if i >= 0 {
		member = j.agreed.Members[i].ID
		f.Next = j.rejoin(j.agreed.Members[i], a).Or(f.Next)
	}
	if j.agreed.Quorum && ours.succeeds(a) {
		f.Member = self(a).Name
		f.Text = "belongs to the old cluster, and " + laterWrites(side{a}, ours)
		f.Evidence = fmt.Sprintf("%s has cluster %016x at revision %d, the others %016x at %d", a.Endpoint,
			a.ClusterID, a.Revision, j.agreed.ClusterID, ours.revision())
	}
	j.add(Critical, "cluster-differs", member, f)
}

// rejoin returns the way back for a member on whose machine another cluster answers; empty if there is none.
func (w *adviser) rejoin(m probe.Member, a *probe.Answer) hint.Text {
	way, ours := w.advice.Lost(m.ID), side(w.ours())
	if way == "" {
		return hint.Text{}
	}
	next := hint.F("the machine of %s runs etcd with the data of another cluster; if those are not needed: %s",
		w.name(m.ID), hint.Parse(way))
	if way == w.advice.Remove(m.ID) { // etcd adds no member while another one is missing
		next = steps(next, hint.F("it joins again once no other member is missing; for the next step: {steward health}"))
	}
	if ours.succeeds(a) {
		return steps(saveLaterWrites(side{a}, ours), next)
	}
	return next
}
