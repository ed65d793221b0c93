package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
)

// askIfUncompared is the check that nothing is given up uncompared. It gives a step that sets data aside its
// reason. Without one, a person chooses.
func (s *scene) askIfUncompared(c Choice) Choice {
	switch c.Action { //nolint:exhaustive // a named point and a confirmed plan are accepted losses
	case Rejoin, StartAdded:
		return s.askBeforeJoining(c, *s.named(c.On[0]))
	case Survive, Restore:
		return s.askBeforeRestoring(c, *s.named(c.On[0]))
	}
	return c
}

func (s *scene) askBeforeJoining(c Choice, m Master) Choice {
	var side Side
	if s.kept != nil {
		side = *s.kept
	}
	c.Why = s.whyGivesWay(m, side)
	c.SetAside = c.SetAside || c.Why == disk.Accepted
	switch {
	case c.Why == disk.Accepted && m.Disk.Revision > 0: // the person may never have seen this disk
		c.Loses = fmt.Sprintf("%s is at revision %d, and may have writes that the cluster lacks. They stay only there, "+
			"under another name.", m.Disk.Dir, m.Disk.Revision)
		return c
	case c.Why != "":
		return c
	case c.Plan != "":
		return refusal(c.Found+" "+m.Disk.describeUncompared(), hint.F("to keep that data: {steward plan rollback %s}; "+
			"to give it up: {steward recover --wiped %s}", c.Plan, m.Self.Label()))
	}
	return s.ask([]rival{{side: &side}, {master: &m}}, c.Found+" Its disk may have writes that the cluster lacks.")
}

func (s *scene) askBeforeRestoring(c Choice, source Master) Choice {
	isChosen := c.Use != "" || (c.Action == Restore && s.isChosen(rival{}))
	var rivals []rival
	if s.store.Revision > 0 {
		rivals = append(rivals, rival{})
	}
	if c.Action == Survive {
		rivals = append(rivals, rival{master: &source})
	}
	kept := len(rivals)
	for _, m := range byProgress(s.masters) {
		d := m.Disk
		// `restore survivor` compares its source with the store.
		isContained := c.Action == Survive && (m.Host == source.Host || d.precedes(source.Disk))
		isReplaced := s.store.Clusters.Judge(d.data()).Relation == timeline.RelationReplaced
		if !isChosen && !isContained && !isReplaced && !d.isUnused() && !s.isGivenUp(m.Self) {
			rivals = append(rivals, rival{master: &m})
		}
	}
	if len(rivals) == kept {
		return c
	}
	return s.ask(rivals, "No cluster works, and the data that is left may have several histories.")
}

// precedes reports whether raft guarantees that a disk with a longer log has this one's writes: it still
// lists this member, which force-new-cluster would have removed. Of a damaged disk, less may be known.
func (d Disk) precedes(longer Disk) bool {
	isListed := len(longer.Voters) == 0 || has(longer.Voters, Member{ID: d.Member})
	return d.Cluster == "" || longer.Cluster == "" || (d.Cluster == longer.Cluster && (isListed || d.isNoVoter()))
}

// isNoVoter is for a learner, and for a member that has received its own removal. Neither has a write that
// its leader lacked.
func (d Disk) isNoVoter() bool {
	return len(d.Voters) > 0 && d.Member != "" && !has(d.Voters, Member{ID: d.Member})
}

func (d Disk) isUnused() bool {
	hasNoKey := d.Revision == firstRevision && d.State != Damaged
	return d.State == NoData || d.Dispensable == disk.Unused || hasNoKey
}

// whyGivesWay returns why a master's data may be set aside for that of a side; "" if only a person can say.
func (s *scene) whyGivesWay(m Master, kept Side) disk.Reason {
	d, own := m.Disk, s.sideOf(m.Self)
	isCompared := kept.Quorum && d.SurplusStatus.State == fact.Absent && d.Surplus == ""
	switch {
	case d.isUnused():
		return disk.Unused
	case s.isGivenUp(m.Self):
		return disk.Accepted
	case own != nil:
		return s.whySideGivesWay(*own, kept)
	case isCompared && d.Dispensable != "":
		return d.Dispensable
	case isCompared && d.Cluster == kept.Cluster && d.isNoVoter():
		return disk.Contained
	case s.isAcceptedOver(d.data(), kept):
		return disk.Accepted
	case isCompared && d.State == Damaged && cmp.Or(d.Cluster, kept.Cluster) == kept.Cluster:
		return disk.Damaged
	}
	return ""
}

// whySideGivesWay is whyGivesWay for members that answer, which package probe has compared.
func (s *scene) whySideGivesWay(side, kept Side) disk.Reason {
	switch {
	case side.Revision == firstRevision:
		return disk.Unused
	case side.Cluster == kept.Cluster && side.isAmong(kept.Members):
		return disk.Contained
	case side.Cluster == kept.Cluster && side.Outvoted: // all of its writes have passed the others' log
		return disk.Damaged
	case s.isAcceptedOver(side.data(), kept):
		return disk.Accepted
	}
	return ""
}

// isAcceptedOver reports whether a person has put a side in the place of some data: by an answer, or by a
// restore after which that data took no writes.
func (s *scene) isAcceptedOver(d timeline.ClusterData, kept Side) bool {
	if s.isChosen(rival{side: &kept}) || s.Restored || s.isPointRestored {
		return true
	}
	wasRestoredHere := func(m Master) bool {
		return m.JustRestored == kept.Cluster && m.Restored != nil && !d.Written.After(m.Restored.Done) &&
			probe.DataReplaces(kept.Revision, d.Revision)
	}
	isReplaced := s.store.Clusters.Judge(d).Relation == timeline.RelationReplaced
	isRecorded := s.store.Clusters.Judge(kept.data()).Relation == timeline.RelationContinues
	return d.Cluster != kept.Cluster && ((isReplaced && isRecorded) ||
		s.store.Clusters.Replaces(kept.data(), d) || slices.ContainsFunc(s.masters, wasRestoredHere))
}

func (d Disk) describeUncompared() string {
	if !d.SurplusStatus.IsUnread() {
		return d.Dir + " may have writes that the cluster lacks."
	}
	return fmt.Sprintf("%s may have writes that the cluster lacks, and could not be compared: %s.", d.Dir,
		d.SurplusStatus.Reason())
}
