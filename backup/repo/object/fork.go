package object

import (
	"hash/crc32"
	"math"
	"time"
)

// ForkKeptFor is how long a fork stays after its snapshot, whatever the retention policy says.
const ForkKeptFor = 30 * 24 * time.Hour

// forkMark is the upper half of the invented cluster IDs. Two bytes stand for the parent, and two for the
// fork.
const forkMark ClusterID = 0xf04c0000

// ForkTimeline returns the timeline of the fork that begins with a segment.
func ForkTimeline(first Segment) Timeline {
	return Timeline{Cluster: forkPrefixOf(first.Timeline)<<16 | forkChecksum(string(first.ID)), Cut: 1}
}

// IsFork reports whether a timeline is that of a fork.
func IsFork(t Timeline) bool { return t.Cluster>>32 == forkMark }

// IsForkOf reports whether a timeline is a fork of the parent.
func IsForkOf(parent, t Timeline) bool { return t.Cluster>>16 == forkPrefixOf(parent) }

func forkPrefixOf(parent Timeline) ClusterID { return forkMark<<16 | forkChecksum(parent.String()) }

func forkChecksum(name string) ClusterID {
	return ClusterID(crc32.ChecksumIEEE([]byte(name)) & math.MaxUint16)
}
