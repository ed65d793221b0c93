package object

import "time"

// ArchiveKeptFor is how long a file stays after its import, whatever the retention policy says.
const ArchiveKeptFor = 30 * 24 * time.Hour

const (
	// archiveMark is the upper half of the invented cluster IDs.
	archiveMark ClusterID = 0xa2c417ed
	// archiveBandBits is such that the revisions of a band differ by less than a catalog finds plausible.
	archiveBandBits = 33
)

// IsArchive reports whether a timeline belongs to the archive. Its name decides, so that no lost or untrusted
// document can make a file count as a backup.
func IsArchive(t Timeline) bool { return IsArchiveCluster(t.Cluster) }

// IsArchiveCluster reports whether a cluster ID is one of the archive. A snapshot file does not have its own.
func IsArchiveCluster(id ClusterID) bool { return id>>32 == archiveMark }

// ArchiveClusterFor returns the cluster ID under which a file of this revision is stored.
func ArchiveClusterFor(rev Revision) ClusterID {
	return archiveMark<<32 | ClusterID(rev>>archiveBandBits)
}
