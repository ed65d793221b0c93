package health

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// A side has the answers of one cluster.
type side []*probe.Answer

// self returns the member that gave an answer, as its own list has it.
func self(a *probe.Answer) (m probe.Member) {
	for _, listed := range a.Members {
		if listed.ID == a.MemberID {
			m = listed
		}
	}
	return m
}

// lists reports whether the cluster has a member at the peer URL of one that gave an answer.
func (s side) lists(a *probe.Answer) bool {
	peers := self(a).PeerURLs
	return slices.ContainsFunc(s[0].Members, func(m probe.Member) bool {
		return len(peers) > 0 && address.In(m.PeerURLs, peers[0])
	})
}

func (s side) describe() string {
	var names []string
	for _, a := range s {
		names = append(names, self(a).Name)
	}
	slices.Sort(names)
	return fmt.Sprintf("%016x on %s, revision %d", s[0].ClusterID, strings.Join(names, ", "), s.revision())
}

// findSides returns a restored cluster, and the members outside it that run with the data which it has
// replaced. The restored side knows them from its restore. The old side sees the revision bump.
func (j *judge) findSides() (restored, old side) {
	ours := side(j.ours())
	if len(ours) == 0 {
		return nil, nil
	}
	// An unrelated cluster may have got their addresses.
	restored, old = ours, slices.DeleteFunc(slices.Clone(j.LeftOut), func(a *probe.Answer) bool {
		return !ours[0].RestoredAfter(a)
	})
	if len(old) == 0 {
		others := side(slices.DeleteFunc(slices.Clone(j.up), func(a *probe.Answer) bool {
			return a.ClusterID == j.agreed.ClusterID
		}))
		switch {
		case len(others) == 0:
		case others[0].RestoredAfter(ours[0]) && ours.lists(others[0]):
			restored, old = others, ours
		case ours[0].RestoredAfter(others[0]) && others.lists(ours[0]):
			old = others
		case j.agreed.Quorum: // other tools bump no revision
			isUnrelated := func(a *probe.Answer) bool { return a.Quorum || !ours.succeeds(a) }
			old = slices.DeleteFunc(others, isUnrelated)
		}
	}
	// A member of the restored cluster that still has its old data is a finding of its own.
	return restored, slices.DeleteFunc(old, func(a *probe.Answer) bool {
		return len(self(a).PeerURLs) == 0 || restored.lists(a)
	})
}

// splitBrain judges members that were declared gone for a restore, and have returned with their old data.
func (j *judge) splitBrain() {
	restored, old := j.findSides()
	if len(old) == 0 {
		return
	}
	severity, text := Warning, "members that a restore has left out run with their old data"
	if slices.ContainsFunc(old, func(a *probe.Answer) bool { return a.Leader != 0 }) {
		severity, text = Critical, "the old cluster runs beside the restored one, and accepts writes"
	}
	j.add(severity, SplitBrain, 0, draft{
		Text: text, Evidence: "restored: " + restored.describe() + "; old: " + old.describe() +
			"; the old cluster " + laterWrites(old, restored),
	})
	endpoints := slices.DeleteFunc(slices.Clone(self(restored[0]).ClientURLs), address.IsLoopback)
	if len(endpoints) == 0 {
		endpoints = []string{self(restored[0]).AtPeer()}
	}
	next := saveLaterWrites(old, restored)
	for _, m := range j.agreed.Members {
		if restored[0].ClusterID == j.agreed.ClusterID && j.stranger(m) != nil { // no member is added before
			next = steps(next, when(m.Name+" is still a member, and comes first", j.advice.Lost(m.ID)))
		}
	}
	next = steps(next, hint.Plain("join them to the restored cluster, which renames their data"))
	for _, a := range old {
		m := self(a)
		next = steps(next, hint.F("on %s: %s", m.Name, hint.F("{steward member add %s %s --set-aside --endpoints %s}",
			m.Name, m.PeerURLs[0], strings.Join(endpoints, ",")).Elsewhere()))
	}
	symptoms := []Kind{SplitBrain, "single-voter", "fault-tolerance"}
	if old[0].ClusterID == j.agreed.ClusterID || len(j.LeftOut) == 0 {
		symptoms = append(symptoms, QuorumLost, NoLeader, HistoryBreak, "cluster-differs", "members-differ",
			"leader-differs", "unreachable", "peer-unreachable")
	}
	j.unite(CauseSplitBrain, next, symptoms...)
}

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
		f.Recoverable = true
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
	if way.IsZero() {
		return hint.Text{}
	}
	next := hint.F("the machine of %s runs etcd with the data of another cluster; if those are not needed: %s",
		w.name(m.ID), way)
	if way.Equal(w.advice.Remove(m.ID)) { // etcd adds no member while another one is missing
		next = steps(next, hint.F("it joins again once no other member is missing; for the next step: {steward health}"))
	}
	if ours.succeeds(a) {
		return steps(saveLaterWrites(side{a}, ours), next)
	}
	return next
}

// forced judges etcds with force-new-cluster, which is meant for one start.
func (j *judge) forced() {
	for _, e := range j.Forced {
		f := draft{
			Member: e.Name, Evidence: "set in " + e.Source,
			Next: hint.F("remove force-new-cluster from %s", e.Source),
			Text: "forms a new cluster at every start: that removes the other members and can lose writes",
		}
		restart := hint.Plain("restart this etcd")
		if e.Unit != "" { // systemd starts what it has read last, not what the file says now
			restart = hint.F("{systemctl daemon-reload} && {systemctl restart %s}", e.Unit)
		}
		switch {
		case e.Source == "":
			f.Evidence, f.Next = "the running process has force-new-cluster", restart
		case e.Running:
			f.Next = hint.F("%s; then %s", f.Next, restart)
		case e.Unit != "":
			f.Next = hint.F("%s; then {systemctl daemon-reload}", f.Next)
		}
		j.add(Critical, "force-new-cluster", 0, f)
	}
}

// keepForcedOut replaces the advice to start a member that has run as a cluster of its own. Its data say that
// the others were removed, and they stop when it tells them so.
func (j *judge) keepForcedOut() {
	for _, m := range j.agreed.Members {
		if j.Backup == nil || j.answers(m) || !slices.Contains(j.Backup.ForcedIDs, fmt.Sprintf("%016x", m.ID)) {
			continue
		}
		warning := hint.F("%s was forced to form a cluster of its own, so keep its etcd stopped: it would stop the others",
			j.name(m.ID))
		j.unite(causeForced, steps(warning, when("replace it", j.advice.Lost(m.ID)).Or(inAMinute)), "unreachable",
			"fault-tolerance")
	}
}
