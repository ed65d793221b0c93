package object

import (
	"fmt"
	"time"

	"etcd-steward/backup/trust"
)

// ManifestFormat is the newest format of a manifest that this program writes and reads.
const ManifestFormat = 1

// streamSecondsMax is longer than any stream takes.
const streamSecondsMax = 30 * 24 * 3600

// Manifest describes one full snapshot. It commits a backup: it is written after the data was hashed, opened
// and stored. Everything in Database comes from those bytes.
type Manifest struct {
	ID       SnapshotID `json:"id"`
	Cluster  string     `json:"cluster"`
	Timeline Timeline   `json:"timeline"`
	Database Database   `json:"database"`
	Source   Source     `json:"source"`
	Object   DataObject `json:"object"`
	// MadeFrom is set if the snapshot was not streamed from a member but made offline.
	MadeFrom *MadeFrom `json:"made_from,omitempty"`
	// RetainUntil is when the requested Object Lock ends; zero without one.
	RetainUntil time.Time `json:"retain_until,omitzero"`

	// Signed is who signed a stored manifest, and Signature is for its copies. Both are zero for a new one.
	Signed    trust.Verdict   `json:"-"`
	Signature trust.Signature `json:"-"`
	// Confirmation is set by backup.Create. It is stored in a document of its own.
	Confirmation Confirmation `json:"-"`
}

// Confirmation says whether the data of a snapshot is only one member's word.
type Confirmation int

const (
	// Proven means that another member agreed, or that the cluster had no other.
	Proven Confirmation = iota
	// Unconfirmed means that the others could not be compared, or had other data.
	Unconfirmed
)

func (c Confirmation) String() string {
	if c == Proven {
		return "proven"
	}
	return "unconfirmed"
}

// Database describes the content of the snapshot.
type Database struct {
	// Revision is the newest revision in the file, CompactRevision the one below which history was compacted
	// (0: never).
	Revision        Revision `json:"revision"`
	CompactRevision Revision `json:"compact_revision"`
	// Keys is the number of live keys at Revision.
	Keys int64 `json:"keys"`
	// HashKV is etcd's HashKV at (Revision, CompactRevision): a CRC-32C, which detects errors, not tampering.
	HashKV uint32 `json:"hash_kv"`
	// Leases is the number of leases.
	Leases int `json:"leases"`
	// AuthRevision is etcd's auth revision; AuthEnabled whether authentication is on.
	AuthRevision uint64 `json:"auth_revision"`
	AuthEnabled  bool   `json:"auth_enabled"`
	// Alarms are named as in etcdctl (NOSPACE, CORRUPT).
	Alarms []string `json:"alarms,omitempty"`
	// StorageVersion is the schema version in the file; empty before etcd 3.6.
	StorageVersion string `json:"storage_version,omitempty"`
	// Size is the length of the db file in bytes, without etcd's 32-byte trailer; SHA256 is that trailer.
	Size   int64  `json:"size"`
	SHA256 SHA256 `json:"sha256"`
}

// Source is the member that the snapshot was streamed from, as it described itself just before. A snapshot
// that was made from another one has that one's Source, with its users, roles, alarms and members.
type Source struct {
	EtcdVersion string `json:"etcd_version"`
	MemberID    string `json:"member_id"`
	MemberName  string `json:"member_name,omitempty"`
	Leader      bool   `json:"leader,omitempty"`
	// Quorum is set if the cluster had one. Without it, a snapshot may lack the last writes, or have some
	// that were never acknowledged.
	Quorum    bool   `json:"quorum"`
	RaftTerm  uint64 `json:"raft_term"`
	RaftIndex uint64 `json:"raft_index"`
	// Host and Steward are the host and the version of the program that took it; Seconds is how long the
	// stream took.
	Host    string  `json:"host"`
	Steward string  `json:"steward"`
	Seconds float64 `json:"seconds"`
	// Members are the cluster's members according to that member, for messages after it is lost.
	Members []ClusterMember `json:"members,omitempty"`
}

// ClusterMember is a member of a cluster with its URLs.
type ClusterMember struct {
	Name       string   `json:"name,omitempty"` // "" until it has started once
	PeerURLs   []string `json:"peer_urls,omitempty"`
	ClientURLs []string `json:"client_urls,omitempty"`
}

// maxClusterMembers bounds the list: etcd itself is not meant for more than seven voters.
const maxClusterMembers = 64

// DataObject is the stored data object: age(zstd frames) of the snapshot with its trailer, or the frames
// alone.
type DataObject struct {
	// Key is relative to the repository.
	Key    string `json:"key"`
	Size   int64  `json:"size"`
	SHA256 SHA256 `json:"sha256"`
	// Recipients are the age public keys that can read it; empty for an unencrypted object.
	Recipients []string `json:"recipients,omitempty"`
	// BlockSize is the length of content in every frame but the last; Blocks are the frames in order.
	BlockSize int64   `json:"block_size"`
	Blocks    []Block `json:"blocks"`
}

// Block is one zstd frame, before encryption.
type Block struct {
	Size   int64  `json:"size"`
	SHA256 SHA256 `json:"sha256"`
}

// Encrypted reports whether the object is an age file.
func (o DataObject) Encrypted() bool { return len(o.Recipients) > 0 }

// Validate checks that the manifest is consistent. It does not read the data.
func (m *Manifest) Validate() error {
	if _, err := ParseSnapshotID(string(m.ID)); err != nil {
		return err
	}
	if err := ValidateClusterName(m.Cluster); err != nil {
		return err
	}
	switch {
	case m.Timeline.Cut == 0:
		return fmt.Errorf("manifest %s: no timeline", m.ID)
	case m.Database.Revision < 1 || m.Database.CompactRevision < 0 ||
		m.Database.CompactRevision > m.Database.Revision:
		return fmt.Errorf("manifest %s: revision %d with compaction at %d", m.ID, m.Database.Revision,
			m.Database.CompactRevision)
	case m.Database.Size <= 0 || m.Database.Size%512 != 0:
		return fmt.Errorf("manifest %s: a database of %d bytes", m.ID, m.Database.Size)
	case m.Source.RaftTerm > TermMax || !(m.Source.Seconds >= 0 && m.Source.Seconds < streamSecondsMax):
		return fmt.Errorf("manifest %s: raft term %d, streamed in %g seconds", m.ID, m.Source.RaftTerm,
			m.Source.Seconds)
	case m.Object.Key != DataKey(m.Timeline, m.Database.Revision, m.ID, m.Object.Encrypted()):
		return fmt.Errorf("manifest %s: its data object is called %q", m.ID, m.Object.Key)
	}
	if n := len(m.Source.Members); n > maxClusterMembers {
		return fmt.Errorf("manifest %s: %d members", m.ID, n)
	}
	if m.MadeFrom != nil {
		if err := m.MadeFrom.validate(m.Database.Revision); err != nil {
			return fmt.Errorf("manifest %s: %w", m.ID, err)
		}
	}
	if err := m.Object.Validate(m.ContentSize()); err != nil {
		return fmt.Errorf("manifest %s: %w", m.ID, err)
	}
	return nil
}

// ContentSize returns the length of the content: the db file and etcd's trailer.
func (m *Manifest) ContentSize() int64 { return m.Database.Size + trailerSize }

// Validate checks an object's table of blocks against its size and that of its content. It bounds the memory
// of a decoder.
func (o DataObject) Validate(content int64) error {
	n := int64(len(o.Blocks))
	if o.BlockSize <= 0 || o.BlockSize > MaxBlockSize || n == 0 || content <= (n-1)*o.BlockSize ||
		content > n*o.BlockSize {
		return fmt.Errorf("%d blocks of %d bytes for %d bytes of content", n, o.BlockSize, content)
	}
	var sum int64
	for i, b := range o.Blocks {
		if b.Size <= 0 || b.Size > o.BlockSize+o.BlockSize/8+1024 {
			return fmt.Errorf("block %d has %d bytes", i, b.Size)
		}
		sum += b.Size
	}
	if o.Size < sum || !o.Encrypted() && o.Size != sum {
		return fmt.Errorf("blocks of %d bytes in an object of %d", sum, o.Size)
	}
	return nil
}

// trailerSize is the size of etcd's SHA-256 after the db file in a snapshot stream.
const trailerSize = 32

// MaxBlockSize bounds the memory of a decoder for one block.
const MaxBlockSize = 16 << 20

// DecodeManifest unseals and validates a manifest's document.
func DecodeManifest(doc []byte) (*Manifest, error) {
	var m Manifest
	if err := Unseal("snapshot", ManifestFormat, doc, &m); err != nil {
		return nil, err
	}
	if err := m.Validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return &m, nil
}

// EncodeManifest validates and seals a manifest.
func EncodeManifest(m *Manifest) ([]byte, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return Seal("snapshot", ManifestFormat, m)
}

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
