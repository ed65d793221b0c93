package object

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"etcd-steward/backup/revision"
)

// Revision is a revision of etcd's key space.
type Revision = revision.Revision

// ClusterID is etcd's cluster ID. As text it is hexadecimal as in etcdctl, but with a fixed width.
type ClusterID uint64

// String returns 16 hex digits.
func (c ClusterID) String() string { return fmt.Sprintf("%016x", uint64(c)) }

// ParseClusterID is the inverse of String.
func ParseClusterID(s string) (ClusterID, error) {
	n, err := parseHex16(s)
	if err != nil {
		return 0, fmt.Errorf("cluster ID %q: want 16 lower-case hex digits", s)
	}
	return ClusterID(n), nil
}

// MarshalText implements encoding.TextMarshaler.
func (c ClusterID) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *ClusterID) UnmarshalText(b []byte) (err error) {
	*c, err = ParseClusterID(string(b))
	return err
}

func parseHex16(s string) (uint64, error) {
	if len(s) != 16 || strings.ToLower(s) != s || strings.Contains(s, "_") {
		return 0, strconv.ErrSyntax
	}
	return strconv.ParseUint(s, 16, 64)
}

// Timeline is one unbroken history of revisions: a cluster ID, and a counter from 1. The counter grows if the
// history of a cluster ID was cut, as by a restore with the old token, or a forced new cluster from a lagging
// member. The same revision of two timelines is not the same data.
type Timeline struct {
	Cluster ClusterID
	Cut     uint32
}

// String returns the timeline's directory name: <cluster ID>-<cut>.
func (t Timeline) String() string { return fmt.Sprintf("%s-%d", t.Cluster, t.Cut) }

// ParseTimeline is the inverse of String.
func ParseTimeline(s string) (Timeline, error) {
	id, cut, ok := strings.Cut(s, "-")
	c, err := ParseClusterID(id)
	n, err2 := strconv.ParseUint(cut, 10, 32)
	t := Timeline{Cluster: c, Cut: uint32(n)}
	if !ok || err != nil || err2 != nil || n == 0 || t.String() != s {
		return Timeline{}, fmt.Errorf("timeline %q: want <cluster ID, 16 hex digits>-<counter from 1>", s)
	}
	return t, nil
}

// MarshalText implements encoding.TextMarshaler.
func (t Timeline) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *Timeline) UnmarshalText(b []byte) (err error) {
	*t, err = ParseTimeline(string(b))
	return err
}

// SnapshotID is the ID of a backup: a ULID, which sorts by the time when the stream began.
type SnapshotID string

// NewSnapshotID returns a new ID for a snapshot taken at t, with 80 random bits.
func NewSnapshotID(t time.Time) SnapshotID {
	return SnapshotID(ulid.MustNew(ulid.Timestamp(t), rand.Reader).String())
}

// extraFrom is where the mark of an extra snapshot begins in its ID. Five random bytes precede it.
const extraFrom = 11

// AsExtra marks an ID as that of an extra snapshot, which only shortens restores. The ID is signed, and is
// copied with the backup, while any writer could forge or lose a separate note.
func (id SnapshotID) AsExtra() SnapshotID {
	u, _ := ulid.ParseStrict(string(id)) // an invalid ID differs from the result
	sum := sha256.Sum256(append([]byte("etcd-steward extra\n"), u[:extraFrom]...))
	copy(u[extraFrom:], sum[:])
	return SnapshotID(u.String())
}

// IsExtra reports whether the ID has the mark of AsExtra.
func (id SnapshotID) IsExtra() bool { return id == id.AsExtra() }

// ParseSnapshotID accepts only the 26 upper-case characters of a ULID.
func ParseSnapshotID(s string) (SnapshotID, error) {
	u, err := ulid.ParseStrict(s)
	if err != nil || u.String() != s {
		return "", fmt.Errorf("backup ID %q: want the 26 characters that `steward backup list` shows", s)
	}
	return SnapshotID(s), nil
}

// Time returns when the snapshot's stream began, in milliseconds, by the clock of its host.
func (id SnapshotID) Time() time.Time {
	u, err := ulid.ParseStrict(string(id))
	if err != nil {
		return time.Time{}
	}
	return ulid.Time(u.Time()).UTC()
}

var clusterName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}$`)

// ValidateClusterName returns an error for a name that cannot be a directory of a store.
func ValidateClusterName(name string) error {
	if !clusterName.MatchString(name) {
		return fmt.Errorf(
			"cluster name %q: want 1 to 63 letters, digits, '.', '_' or '-', "+
				"beginning with a letter or digit", name)
	}
	return nil
}

// SHA256 is a hash. As text it is 64 hex digits.
type SHA256 [32]byte

// String returns 64 hex digits.
func (s SHA256) String() string { return hex.EncodeToString(s[:]) }

// MarshalText implements encoding.TextMarshaler.
func (s SHA256) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *SHA256) UnmarshalText(b []byte) error {
	raw, err := hex.DecodeString(string(b))
	if err != nil || len(raw) != len(s) || hex.EncodeToString(raw) != string(b) {
		return fmt.Errorf("SHA-256 %.80q: want 64 lower-case hex digits", b)
	}
	*s = SHA256(raw)
	return nil
}

// CredibleTime returns the time in an object's ID, or the time when the store received the object if that was
// earlier.
func CredibleTime(id SnapshotID, stored time.Time) time.Time {
	if at := id.Time(); stored.IsZero() || !at.After(stored.Add(SkewMax)) {
		return at
	}
	return stored.UTC()
}

// Bounds of numbers in names and documents. Anyone with access to the store can write any number there, which
// must not control a restore, end a timeline or overflow.
const (
	// RevisionMax is beyond any cluster: 100,000 revisions per second for 350 years.
	RevisionMax Revision = 1 << 50
	// TermMax is beyond any raft term and auth revision: ten elections per second for 3,000 years.
	TermMax = 1 << 40
	// SkewMax is the tolerated difference of two clocks, as in S3 (RequestTimeTooSkewed).
	SkewMax = 15 * time.Minute
)
