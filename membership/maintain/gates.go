package maintain

import (
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/quorum"
)

// common returns the gates that every change wants open: a cluster that agrees, and can commit.
func common(v *probe.View, c membership.GateCluster) (all []membership.Gate) {
	if len(c.Members) == 0 {
		return []membership.Gate{{
			Rule: "the members are known", Evidence: "no member returned a member list",
			Safe: hint.F("{steward health}; with authentication: --user root --password-file FILE"),
		}}
	}
	if !v.Agreed().Quorum {
		all = append(all, noQuorum)
	}
	return slices.Concat(all, c.Agreement(), c.Alarms("CORRUPT"))
}

var noQuorum = membership.Gate{
	Rule: "the cluster has a quorum", Evidence: "no linearizable read succeeded",
	Safe: hint.F("bring members back first: {steward health}"),
}

// GatesOfDefrag returns the preconditions of a rolling defragmentation that are not met.
func GatesOfDefrag(v *probe.View, d Defrag, r FreeSpace) []membership.Gate {
	c := membership.GateClusterOf(v)
	all := slices.Concat(common(v, c), c.Answering(), c.Applied())
	if s := v.Votes(); !d.Single && !d.Idle && s.Tolerates() < 1 {
		all = append(all, membership.Gate{
			Rule:     "the cluster keeps its quorum without the member that is defragmented",
			Evidence: s.String(), Force: true, Fix: membership.FixAddMember,
			Safe: hint.F("have three healthy voters: {steward member add NAME PEER_URL}"),
		})
	}
	return slices.Concat(all, r.Narrow(v, d), transferring(v, c))
}

// transferring wants no member to receive the whole database during a defragmentation, which can corrupt it
// in some versions (etcd pulls 20650, 20653).
func transferring(v *probe.View, c membership.GateCluster) []membership.Gate {
	var old, receiving []string
	for _, a := range v.Answering() {
		if quorum.Before(a.Version, 23, 5) {
			old = append(old, v.Agreed().NameOf(a.MemberID)+" "+a.Version)
		}
	}
	for _, m := range c.Members {
		// When a learner last received the database is unknown. Where that is harmless, one that has caught
		// up does not matter.
		if c.Behind(m.Answer) > 0 || m.Learner && (len(old) > 0 || m.Answer == nil) {
			receiving = append(receiving, m.Name)
		}
	}
	if len(receiving) == 0 {
		return nil
	}
	g := membership.Gate{
		Rule: "no member receives the whole database", Force: len(old) == 0,
		Evidence: strings.Join(receiving, ", ") + " may: a learner, or far behind the leader",
		Safe:     hint.Plain("wait until it has caught up, and promote or remove the learner first"),
	}
	if len(old) > 0 {
		g.Evidence += "; a defragmentation meanwhile can corrupt " + strings.Join(old, ", ") +
			" (fixed in 3.5.23 and 3.6.5, etcd pull 20650)"
	}
	return []membership.Gate{g}
}
