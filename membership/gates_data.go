package membership

import (
	"slices"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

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
		Safe:     c.moveLeader(next).String(),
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
