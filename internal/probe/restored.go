package probe

// RestoredAfter reports whether a member is of another cluster, which a restore has put in the place of
// another answer's.
func (a *Answer) RestoredAfter(old *Answer) bool {
	return a.ClusterID != old.ClusterID && DataReplaces(a.Revision, old.Revision)
}
