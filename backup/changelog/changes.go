package changelog

import (
	"errors"
	"time"

	"etcd-steward/backup/repo/object"
)

// ErrDamaged is returned for a segment that is not what a recorder wrote.
var ErrDamaged = errors.New("segment is damaged")

// ErrNewerFormat is returned for a segment of a newer format, about which nothing may be concluded.
var ErrNewerFormat = object.Refusal(object.ErrNewerFormat)

// TimeMark says that Revision was the newest that the recorder had seen at Time, by its clock. Revision is
// one below the segment's first if nothing had changed since the segment before.
type TimeMark struct {
	Revision object.Revision
	Time     time.Time
}

// Lease is one lease of the cluster.
type Lease struct {
	ID int64
	// Granted is the TTL in seconds, as granted.
	Granted int64
	// Remaining is how many seconds were left when the member was asked; 0 if it was not asked.
	Remaining int64
}

// Leases are the cluster's leases, as known at a revision and a time. If Complete, there were no others;
// otherwise they add to what was known before.
type Leases struct {
	Revision object.Revision
	Time     time.Time
	Complete bool
	Leases   []Lease
}

// Proof is a member's own HashKV at Revision, with the compaction revision that it used. The revision lies in
// this segment or in an earlier one.
type Proof struct {
	Revision        object.Revision
	CompactRevision object.Revision
	Hash            uint32
	MemberID        uint64
	Time            time.Time
}

// Auth is an auth revision, seen when the key space was at Revision. The log does not hold what changed with
// it; the next full snapshot does.
type Auth struct {
	Revision object.Revision
	Auth     uint64
}
