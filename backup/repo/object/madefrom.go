package object

import (
	"fmt"
	"time"
)

// MadeFrom describes a full snapshot that was made offline from another one and the change log. Keys and
// leases are those of its own revision. Users, roles, alarms and members are those of the other snapshot, as
// a change log has none. The time in its ID is that of its content.
type MadeFrom struct {
	// Snapshot is the other full snapshot, Revision its revision. It may no longer exist.
	Snapshot SnapshotID `json:"snapshot"`
	Revision Revision   `json:"revision"`
	// First to Last are the revisions from the change log; zero if the other snapshot was newer, and later
	// revisions were removed.
	First    Revision `json:"first,omitempty"`
	Last     Revision `json:"last,omitempty"`
	Segments int      `json:"segments,omitempty"`
	// AssumedLeases is the number of leases with an unknown TTL.
	AssumedLeases int `json:"assumed_leases,omitempty"`
	// Proof is the HashKV of a member that matches the new file; nil if the change log has none.
	Proof *MemberProof `json:"proof,omitempty"`
	// Made is when it was made, Seconds how long it took, Host and Steward by which host and program version.
	Made    time.Time `json:"made"`
	Seconds float64   `json:"seconds"`
	Host    string    `json:"host"`
	Steward string    `json:"steward"`
}

// MemberProof is the HashKV that a member of the cluster returned.
type MemberProof struct {
	Revision        Revision  `json:"revision"`
	CompactRevision Revision  `json:"compact_revision"`
	HashKV          uint32    `json:"hash_kv"`
	MemberID        string    `json:"member_id"`
	Time            time.Time `json:"time"`
}

// validate checks it against the revision of the new snapshot.
func (f *MadeFrom) validate(rev Revision) error {
	if _, err := ParseSnapshotID(string(f.Snapshot)); err != nil {
		return fmt.Errorf("made from: %w", err)
	}
	switch {
	case f.Segments == 0 && f.First == 0 && f.Last == 0 && f.Revision >= rev: // it was rewound
	case f.Segments > 0 && f.First == f.Revision+1 && f.Last == rev && f.Revision < rev && f.Revision > 0:
	default:
		return fmt.Errorf(
			"revision %d and %d segments with revisions %d to %d do not result in revision %d",
			f.Revision, f.Segments, f.First, f.Last, rev)
	}
	if p := f.Proof; p != nil && (p.Revision > rev || p.CompactRevision > p.Revision ||
		p.CompactRevision < 0) {
		return fmt.Errorf("proven at revision %d with compaction at %d", p.Revision, p.CompactRevision)
	}
	return nil
}
