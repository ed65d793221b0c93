// Package standby keeps the database of the newest restore point on this machine, so that a restore downloads
// only the last segments. It compares the database with the newest HashKV in the change log.
//
// A standby is the snapshot that a restore would choose, with the records of the segments after it. Each new
// snapshot replaces it, so it is compacted as the cluster is. It holds nothing that the store does not: if
// anything about it is in doubt, a restore reads the store, and Update fetches it again.
//
// The directory has three files. The database is changed in durable transactions, and state.json is replaced
// afterwards. Records above the state's revision are left by a crash, and removed before use. The third is
// the snapshot as it is stored, the only one that a signature covers: see Cache.
package standby

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"
	"unicode"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/rootdir"
)

const (
	dbName      = "standby.db"
	stateName   = "state.json"
	stateFormat = 1
	maxState    = 32 << 20 // some 20 bytes for each lease since the snapshot
	maxProblem  = 400
	// maxClockStep is how far the clock may have been set back since a time was recorded.
	maxClockStep = 5 * time.Minute
)

// Status describes a standby to people and scripts.
type Status struct {
	// Revision is the newest one that the standby holds; 0 if it holds none.
	Revision object.Revision `json:"revision"`
	// Updated is when it last held the newest restore point. At first, it is when the standby was begun.
	Updated time.Time `json:"updated"`
	// ProvenRevision is the newest revision at which it has a member's HashKV, and Proven the time of that.
	ProvenRevision object.Revision `json:"proven_revision,omitempty"`
	Proven         time.Time       `json:"proven,omitzero"`
	// Divergence stands until there is a newer snapshot.
	Divergence *Divergence `json:"divergence,omitempty"`
	// Problem is why the last update failed.
	Problem string `json:"problem,omitempty"`
}

// A Divergence is a revision at which the snapshot and the change log do not lead to a member's HashKV.
type Divergence struct {
	Revision        object.Revision `json:"revision"`
	CompactRevision object.Revision `json:"compact_revision"`
	Hash            uint32          `json:"hash_kv"`
	MemberHash      uint32          `json:"member_hash_kv"`
	MemberID        uint64          `json:"member_id"`
}

// String names the revision and both hashes.
func (d Divergence) String() string {
	return fmt.Sprintf("HashKV at revision %d (compacted at %d) is %08x, but member %x reported %08x",
		d.Revision, d.CompactRevision, d.Hash, d.MemberID, d.MemberHash)
}

// state is the content of state.json.
type state struct {
	Format int    `json:"format"`
	Status Status `json:"status"`
	Held   *held  `json:"database,omitempty"` // nil while there is none
}

// held describes the database file.
type held struct {
	Snapshot object.SnapshotID `json:"snapshot"`
	SHA256   object.SHA256     `json:"sha256"`
	Head     point.Head        `json:"head"`
	// Compared reports that the file has the hash of Head.Proof.
	Compared bool `json:"proof_compared"`
	// Checksums against bit rot: of the records up to the snapshot's revision and up to the head's, and of
	// leases, users, roles, alarms and members.
	SnapshotSum uint64        `json:"snapshot_sum"`
	HeadSum     uint64        `json:"head_sum"`
	Others      object.SHA256 `json:"others"`
	// Checked is the last check of the whole file; nil if it no longer counts.
	Checked *check `json:"checked,omitempty"`
}

// isOf reports whether the file began as that snapshot. h can be nil.
func (h *held) isOf(m *object.Manifest) bool {
	return h != nil && h.Snapshot == m.ID && h.SHA256 == m.Database.SHA256
}

// resetTo makes from the head. It is the present one, or the snapshot's.
func (h *held) resetTo(from point.Head) {
	if from.Revision != h.Head.Revision {
		h.Checked = nil
	}
	if from.Segments == 0 {
		h.Head, h.HeadSum, h.Compared = from, h.SnapshotSum, false
	}
}

// openDir opens a standby's directory, which may belong to another user, and returns its owner.
func openDir(dir string) (*rootdir.Dir, uint32, error) {
	real, err := rootdir.Resolve(dir)
	if err != nil {
		return nil, 0, err
	}
	d, err := rootdir.OpenDir(real)
	if err != nil {
		return nil, 0, err
	}
	st, err := d.File().Stat()
	if err == nil && st.Mode().Perm()&0o077 != 0 {
		err = fmt.Errorf("%s has mode %04o, want 0700", dir, st.Mode().Perm())
	}
	if err != nil {
		return nil, 0, errors.Join(err, d.Close())
	}
	return d, ownerOf(st), nil
}

func ownerOf(st fs.FileInfo) uint32 { return st.Sys().(*syscall.Stat_t).Uid }

// errState is returned for a state.json that this program has not written. Its content is not quoted.
var errState = errors.New("invalid " + stateName)

func readState(d *rootdir.Dir) (s state, err error) {
	var h *held
	if s, err = decodeState(d, &h); err == nil {
		s.Held = h
	}
	return s, err
}

// decodeState returns the state without Held, which it decodes into database.
func decodeState(d *rootdir.Dir, database any) (state, error) {
	data, err := rootdir.ReadFile(d.Join(stateName), maxState)
	if err != nil {
		return state{}, err
	}
	file := struct {
		Format int    `json:"format"`
		Status Status `json:"status"`
		Held   any    `json:"database"`
	}{Held: database}
	if json.Unmarshal(data, &file) != nil || file.Format != stateFormat {
		return state{}, errState
	}
	s := file.Status
	s.Problem, s.Updated, s.Proven = oneLine(s.Problem), pastTime(s.Updated), pastTime(s.Proven)
	if s.Proven.IsZero() {
		s.ProvenRevision = 0
	}
	return state{Format: file.Format, Status: s}, nil
}

// pastTime returns t in UTC; zero if it cannot be true. A time in the future would stay fresh.
func pastTime(t time.Time) time.Time {
	if t.Unix() <= 0 || time.Until(t) > maxClockStep {
		return time.Time{}
	}
	return t.UTC()
}

// oneLine returns a text as one short line of printable characters.
func oneLine(s string) string {
	if len(s) > maxProblem {
		s = s[:maxProblem-len("...")] + "..."
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, strings.ToValidUTF8(s, ""))
}

// ReadStatus returns the status of the standby in dir.
func ReadStatus(dir string) (Status, error) {
	d, _, err := openDir(dir)
	if err != nil {
		return Status{}, err
	}
	s, err := decodeState(d, &struct{}{}) // lists of leases can take a hundred times their size in memory
	if lacksDatabase(d) {
		s.Status.Revision, s.Status.ProvenRevision, s.Status.Proven = 0, 0, time.Time{}
	}
	return s.Status, errors.Join(d.Explain(err), d.Close())
}

// lacksDatabase reports whether the file is missing. A restore that moves it leaves the state unchanged.
func lacksDatabase(d *rootdir.Dir) bool {
	_, err := os.Lstat(d.Join(dbName))
	return errors.Is(err, fs.ErrNotExist)
}
