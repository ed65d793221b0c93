package repo

import "etcd-steward/backup/repo/object"

// NextTimeline returns the timeline of a snapshot of cluster id at revision rev, from a member at a raft
// term.
//
// A cluster ID without a manifest begins cut 1. Otherwise it depends on the newest backup, whose manifest is
// last (nil if it cannot be read). Revision and raft term only grow within one life of a cluster. So if one
// of them is lower than in that backup, the history was cut: the cluster was restored with its old token, or
// a new cluster was forced from a lagging member. Then the snapshot begins the next cut. Without quorum this
// proves nothing, as a lagging member has a valid prefix.
//
// The catalog must be listed before the snapshot's stream begins, as later backups may be newer than the
// snapshot. A history that was cut and has since exceeded both revision and term is not detected here.
func NextTimeline(c *Catalog, last *object.Manifest, id object.ClusterID, rev object.Revision, term uint64,
	quorum bool,
) object.Timeline {
	// also a backup whose data was lost
	newest, ok := c.newest(id, func(e Entry) bool { return e.Manifest.Key != "" })
	if !ok {
		return object.Timeline{Cluster: id, Cut: max(1, c.CutOf(id))}
	}
	t := newest.Timeline
	cut := rev < newest.Revision
	if last != nil && last.Timeline == t {
		cut = cut || rev < last.Database.Revision || term < last.Source.RaftTerm
	}
	if quorum && cut {
		t.Cut++
	}
	// A recorder also compares events, and detects more.
	t.Cut = max(t.Cut, c.CutOf(id))
	return t
}
