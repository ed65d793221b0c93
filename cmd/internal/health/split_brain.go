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
