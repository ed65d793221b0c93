package probe

// Lag returns how many of the committed entries that any member of its cluster knows a member has not
// applied.
func (v *View) Lag(a *Answer) uint64 {
	newest := a.Index
	for i := range v.Answers {
		if v.Answers[i].ClusterID == a.ClusterID {
			newest = max(newest, v.Answers[i].Index)
		}
	}
	return missing(newest, a.Applied)
}

// Unapplied returns how many of the committed entries that it knows a member has not applied.
func (a *Answer) Unapplied() uint64 { return missing(a.Index, a.Applied) }

// Behind returns how many of the leader's entries a member lacks. Members are not asked at one moment, and a
// busy leader continues meanwhile: by the second answer, all should have what the leader had at the first.
func (a *Answer) Behind(leader *Answer) uint64 {
	return missing(leader.Index, max(a.Index, a.After.Index))
}

func missing(newest, index uint64) uint64 { return max(newest, index) - index }

// Ahead reports whether a is at a revision that contradicts b, and whether that is certain. b's second
// revision was read after its applied entries were counted, so it covers all of them. An entry makes at most
// one revision, and one may have been applied and not counted.
func Ahead(a, b *Answer) (odd, certain bool) {
	switch {
	case b.After.Revision == 0 || a.Applied == 0 || a.Revision <= b.After.Revision:
		return false, false
	case a.Applied > b.Applied: // as often as not, in a busy cluster
		certain = a.Quorum && b.Quorum && uint64(a.Revision-b.After.Revision-1) > a.Applied-b.Applied
		return certain, certain
	case a.Revision > b.After.Revision+1:
		// After a power cut, until a leader is elected, a database may hold more than its log has committed.
		return true, a.Leader != 0 && b.Leader != 0
	}
	// A difference of one revision counts only if both are idle.
	return a.Applied == b.Applied && a.isIdle() && b.isIdle(), false
}

func (a *Answer) isIdle() bool { return a.Applied == a.After.Applied && a.Revision == a.After.Revision }
