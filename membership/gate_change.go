package membership

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// calm is how long a leader must have led before members are changed (etcd-procedures, A).
const calm = time.Minute

// scope is the change that the preconditions are for.
type scope struct {
	// leaves is the member that leaves: a problem of its own is no reason to keep it.
	leaves ID
	// learner is the peer URL of the one learner that may exist: the change is about it.
	learner string
	// promotes: the change ends with one more voter, so every voter must answer.
	promotes bool
	// harmless: the member that leaves has no vote, or does not answer. The others lose nothing by it, so the
	// change waits for none of them.
	harmless bool
}

// Gates returns the cluster without one member (0: with all) for the shared preconditions. A learner has no
// say.
func (c *Cluster) Gates(leaves ID) GateCluster {
	out := GateCluster{Leaves: uint64(leaves)}
	for _, m := range c.Members {
		if m.ID != leaves {
			out.Members = append(out.Members, GateMember{
				ID: uint64(m.ID), Name: m.String(), Learner: m.Learner, Answer: m.Answer,
			})
		}
	}
	leader, _ := c.Member(c.Leader)
	out.Leader = leader.Answer
	for _, d := range c.Dissent {
		if m, known := c.Member(ID(d.Member)); !known || m.ID != leaves && !m.Learner {
			out.Dissent = append(out.Dissent, d)
		}
	}
	return out
}

// gates checks everything that the arithmetic of quorums does not see. The simulation comes on top of it.
// led is how long ago the leader changed; 0: unknown.
func (c *Cluster) gates(s scope, led time.Duration) []Gate {
	shared := c.Gates(s.leaves)
	all := slices.Concat(shared.Agreement(), c.led(led), c.dataGates(s.leaves))
	if s.harmless {
		return all
	}
	answering := shared.Answering()
	for i := range answering {
		answering[i].Force = !s.promotes
	}
	return slices.Concat(all, answering, c.permitted(s), shared.Applied(), near(shared), c.versions(s),
		c.learners(s))
}

var noLeader = Gate{
	Rule: "the cluster has a leader", Evidence: "no member knows one",
	Safe: hint.F("{steward health}"),
	Fix:  FixRestoreQuorum,
}

// led wants a leader that has led for a while.
func (c *Cluster) led(since time.Duration) []Gate {
	switch {
	case c.Leader == 0:
		return []Gate{noLeader}
	case since > 0 && since < calm && c.model.State().Voters > 1: // one voter has no rival
		return []Gate{{
			Rule:     fmt.Sprintf("no change of leader within %v", calm),
			Evidence: fmt.Sprintf("it changed %v ago", since.Round(time.Second)),
			Safe:     hint.Plain("wait a minute"), Force: true,
		}}
	}
	return nil
}

// permitted wants every voter to answer this user's requests.
func (c *Cluster) permitted(s scope) (all []Gate) {
	for _, m := range c.Members {
		if m.ID != s.leaves && !m.Learner && m.Answer != nil && m.Answer.AuthRefused {
			all = append(all, Gate{
				Rule: "this user may read everything", Evidence: m.String() + " refuses",
				Safe: hint.Plain("pass a user with the role root: --user root --password-file FILE"),
			})
		}
	}
	return all
}

// near wants every voter near the leader and without errors.
func near(c GateCluster) (all []Gate) {
	for _, m := range c.Members {
		if m.Answer == nil || m.Learner {
			continue
		}
		if n := c.Behind(m.Answer); n > 0 && m.Answer.Unapplied() < MaxLag {
			all = append(all, Gate{
				Rule: "every voter is near the leader", Evidence: fmt.Sprintf("%s is %d entries behind",
					m.Name, n),
				Safe: hint.Plain("wait until it has caught up"), Force: true,
			})
		}
		for _, e := range m.Answer.Errors {
			// those two have preconditions of their own
			if !strings.Contains(e, "alarm") && !strings.Contains(e, "no leader") {
				all = append(all, Gate{
					Rule: "no member reports an error", Evidence: m.Name + ": " + e,
					Safe:  hint.F("{steward health}"),
					Force: true,
				})
			}
		}
	}
	return all
}

// versions wants one minor version.
func (c *Cluster) versions(s scope) []Gate {
	var seen []string
	for _, m := range c.Members {
		if m.Answer == nil || m.ID == s.leaves {
			continue
		}
		minor := m.Answer.Version[:max(0, strings.LastIndex(m.Answer.Version, "."))]
		if !slices.Contains(seen, minor) {
			seen = append(seen, minor)
		}
	}
	if len(seen) < 2 {
		return nil
	}
	slices.Sort(seen)
	return []Gate{{
		Rule: "all servers run one minor version", Evidence: strings.Join(seen, " and ") +
			" run side by side",
		Safe: hint.Plain("finish the upgrade first"), Force: true,
	}}
}

// learners wants no learner, except the one that the change is about.
func (c *Cluster) learners(s scope) (all []Gate) {
	for _, m := range c.Members {
		if !m.Learner || m.ID == s.leaves || s.learner != "" && address.In(m.PeerURLs, s.learner) {
			continue
		}
		all = append(all, Gate{
			Rule: "the cluster has no learner", Evidence: m.String() + " is one", Force: true,
			Safe: hint.Plain("promote or remove it first"), Member: uint64(m.ID), Fix: FixSettleLearner,
		})
	}
	return all
}

// hint returns what makes a precondition hold, with the command if the change that it takes is accepted.
func (o Origin) hint(c *Cluster, g Gate) hint.Text {
	if o.terse || g.Fix == 0 {
		return g.Safe
	}
	text, way := "", hint.Text{}
	switch a := o.advice(c); g.Fix {
	case FixRestoreQuorum:
		way = a.Recover()
	case FixRemoveMember:
		if a.isHidden(g.Member) {
			return reachAll
		}
		text, way = "bring it back; if it is permanently lost: ", a.remove(g.Member, "").Or(a.Next())
	case FixReplaceMember:
		if len(c.sides().Differences) == 0 { // otherwise, the alarm may blame the wrong one
			text, way = "replace that member: ", a.Differing(g.Member, "its data is corrupt")
		}
	case FixSettleLearner:
		text, way = g.Safe.String()+": ", a.Promote(g.Member).Or(a.remove(g.Member, ""))
	case FixAddMember:
		text, way = g.Safe.String()+": ", a.Grow()
	}
	if way.IsZero() {
		return g.Safe
	}
	return hint.F("%s%s", text, way)
}

// sides returns how the voters that answer stand to each other.
func (c *Cluster) sides() probe.Grouping {
	var answers []*probe.Answer
	for _, m := range c.Members {
		if m.Answer != nil && !m.Learner {
			answers = append(answers, m.Answer)
		}
	}
	return probe.SidesAmong(answers)
}

// dataGates wants no alarm and equal data, unless the change is their repair: the member that leaves differs,
// or cannot be asked. It does not matter whom the alarm CORRUPT names, since etcd blames whoever differs from
// the leader.
func (c *Cluster) dataGates(leaves ID) []Gate {
	staying := c.Gates(leaves)
	all := c.sides()
	m, known := c.Member(leaves)
	repairs := known && (m.Answer == nil || m.Learner || all.Suspects().Has(uint64(leaves)))
	if !repairs {
		return slices.Concat(staying.Alarms(), staying.SameData(false))
	}
	gates := slices.DeleteFunc(staying.Alarms(), func(g Gate) bool {
		return g.Fix == FixReplaceMember
	})
	differing := staying.SameData(false)
	if len(differing) == 0 || all.IsTied() && m.Answer == nil {
		return append(gates, differing...)
	}
	// Further members differ, and are replaced later. The new one will get the leader's data.
	kept := all.Speaker(func(s probe.Side) bool { return s.Has(uint64(leaves)) })
	if kept.Has(uint64(c.Leader)) {
		return gates
	}
	leader, _ := c.Member(c.Leader)
	next, _ := c.Member(ID(kept[0].MemberID))
	return append(gates, Gate{
		Rule:     "the leader has the data that a new member is to get",
		Evidence: leader.Short() + " differs from " + next.Short(),
		Safe:     c.moveLeader(next),
	})
}

func (c *Cluster) moveLeader(to Member) hint.Text {
	return hint.F("{steward member move-leader %s}", c.argument(to))
}

// leadFirst returns the move of the leadership that must precede the replacement of several members.
func (a *Advice) leadFirst(leaves uint64) hint.Text {
	if a.cluster == nil {
		return hint.Text{}
	}
	all := a.cluster.sides()
	kept := all.Speaker(func(s probe.Side) bool { return s.Has(leaves) })
	if !all.IsSplit() || a.cluster.Leader == 0 || kept.Has(uint64(a.cluster.Leader)) ||
		!all.Suspects().Has(leaves) || len(a.cluster.Gates(ID(leaves)).SameData(false)) == 0 {
		return hint.Text{}
	}
	return a.cluster.moveLeader(a.member(kept[0].MemberID))
}
