package probe

// bumpUnit is the least that a restore of steward adds to the revision.
const bumpUnit = 1_000_000_000

// RestoredAfter reports whether a member is of another cluster whose revision was bumped beyond that of
// another answer. The old cluster may have gone on writing, so half a bump counts.
func (a *Answer) RestoredAfter(old *Answer) bool {
	return a.ClusterID != old.ClusterID && a.Revision-old.Revision > bumpUnit/2
}
