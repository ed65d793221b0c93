package recovery

import "slices"

// place adds a side that a master has seen. The masters look at different moments, and each may miss some
// answers, so two looks at one cluster are no evidence that its members differ.
func (s *scene) place(side Side, seenBy Master) {
	isOfCluster := func(other Side) bool { return other.Cluster == side.Cluster }
	isPlaced := func(m Member) bool { return s.sideOf(m) != nil }
	i := slices.IndexFunc(s.sides, isOfCluster)
	isOnlySide := count(s.sides, isOfCluster) == 1 && count(seenBy.Sides, isOfCluster) == 1
	switch {
	case isOnlySide && s.sides[i].mayShareData(side):
		s.sides[i] = s.sides[i].joined(side)
	case !slices.ContainsFunc(side.Members, isPlaced) && !s.isUnrelated(side):
		s.sides = append(s.sides, side)
	}
}

func count(sides []Side, is func(Side) bool) int {
	return len(sides) - len(slices.DeleteFunc(slices.Clone(sides), is))
}

// mayShareData is false for two member lists, and for a member without a quorum that is ahead of one.
func (side Side) mayShareData(other Side) bool {
	isUnlisted := func(m Member) bool { return !has(other.Voters, Member{ID: m.ID}) }
	isAhead := func(a, b Side) bool { return !a.Quorum && b.Quorum && a.Revision > b.Revision }
	hasSameVoters := len(side.Voters) == len(other.Voters) && !slices.ContainsFunc(side.Voters, isUnlisted)
	return hasSameVoters && !isAhead(side, other) && !isAhead(other, side)
}

// joined returns the members of two looks. Beside a quorum, those without one count as cut off.
func (side Side) joined(other Side) Side {
	switch {
	case side.Quorum && !other.Quorum:
		return side
	case other.Quorum && !side.Quorum:
		return other
	}
	unseen := slices.DeleteFunc(slices.Clone(other.Members), side.Has)
	side.Members = slices.Concat(side.Members, unseen)
	side.Revision = max(side.Revision, other.Revision)
	side.V2Keys = side.V2Keys || other.V2Keys
	return side
}

// isUnrelated reports whether a side is a cluster of its own, on machines that the person does without.
func (s *scene) isUnrelated(side Side) bool {
	isReached := func(m Member) bool { return s.masterOf(m) != nil }
	isAllGone := len(side.Voters) > 0 && len(s.withoutGone(side.Voters)) == 0
	return isAllGone && !slices.ContainsFunc(side.Members, isReached)
}
