// Package archived says which timelines hold a repository's archive: the snapshot files that were imported
// from a directory. They belong to no cluster's history, and a catalog keeps them apart from the backups.
package archived

import (
	"time"

	"etcd-steward/backup/repo/object"
)

// KeptFor is how long a file stays after its import, whatever the retention policy says.
const KeptFor = 30 * 24 * time.Hour

const (
	// mark is the upper half of the invented cluster IDs.
	mark object.ClusterID = 0xa2c417ed
	// bandBits is such that the revisions of a band differ by less than a catalog finds plausible.
	bandBits = 33
)

// Holds reports whether a timeline belongs to the archive. Its name decides, so that no lost or untrusted
// document can make a file count as a backup.
func Holds(t object.Timeline) bool { return IsInvented(t.Cluster) }

// IsInvented reports whether a cluster ID is one of the archive. A snapshot file does not have its own.
func IsInvented(id object.ClusterID) bool { return id>>32 == mark }

// ClusterFor returns the cluster ID under which a file of this revision is stored.
func ClusterFor(rev object.Revision) object.ClusterID {
	return mark<<32 | object.ClusterID(rev>>bandBits)
}
