package verify

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// Backup describes a backup by its manifest and its last verification.
type Backup struct {
	ID          object.SnapshotID `json:"id"`
	Time        time.Time         `json:"time"` // when its stream began
	Timeline    object.Timeline   `json:"timeline"`
	Revision    object.Revision   `json:"revision"`
	Size        int64             `json:"database_bytes,omitempty"`
	Stored      int64             `json:"stored_bytes"`
	Keys        int64             `json:"keys,omitempty"`
	EtcdVersion string            `json:"etcd_version,omitempty"`
	Encrypted   bool              `json:"encrypted"`
	// MadeFrom is the snapshot that a compaction made it from; empty if it was streamed from etcd.
	MadeFrom object.SnapshotID `json:"made_from,omitempty"`
	// NoQuorum is set if the member had no quorum: the last writes may be missing.
	NoQuorum bool `json:"no_quorum,omitempty"`
	// Verified is the last verification; nil if there was none.
	Verified    *coord.Verification `json:"verified,omitempty"`
	LockedUntil time.Time           `json:"locked_until,omitzero"`
	Signed      trust.Verdict       `json:"signed"` // who signed the manifest
	// Stores are the names of the stores in which it is good, if several were listed.
	Stores []string `json:"stores,omitempty"`
	// Compact is the beginning of the snapshot's own history; changelog.UnknownCompact if its manifest is unreadable.
	Compact object.Revision `json:"-"`
	// Recipients are the public keys that it is encrypted to.
	Recipients []string `json:"-"`
	// Unreadable is set if the store does not return the manifest or the data, which may be intact.
	Unreadable bool `json:"unreadable,omitempty"`
	// Problem is the reason why this is no good backup; empty if no problem is known.
	Problem string `json:"problem,omitempty"`

	auth  string // see retention.Item
	newer error  // the refusal of its manifest
}

// Good reports whether no problem is known.
func (b Backup) Good() bool { return b.Problem == "" }

// Newer returns the refusal of a manifest of a newer version, or nil.
func (b Backup) Newer() error { return b.newer }

// Inspect reads a backup's manifest and the result of its last verification.
func Inspect(ctx context.Context, r *repo.Repo, c *repo.Catalog, e repo.Entry) (Backup, error) {
	b, err := describe(ctx, r, c, e)
	if err == nil {
		err = b.checkArchived(ctx, r, e.Data)
	}
	return b, err
}

// describe is Inspect for retention, which also applies to archived data.
func describe(ctx context.Context, r *repo.Repo, c *repo.Catalog, e repo.Entry) (Backup, error) {
	out := Backup{
		ID: e.ID, Time: e.Time(), Timeline: e.Timeline, Revision: e.Revision, Stored: e.Data.Size,
		Encrypted: e.Encrypted, Compact: changelog.UnknownCompact,
	}
	m, err := r.Inspect(ctx, e)
	if problem, about := damage.Of(ctx, err); about {
		out.Problem, out.Unreadable = problem, errors.Is(err, store.Unreadable)
		if object.IsRefusal(err) {
			out.newer = err
		} else if errors.Is(err, object.ErrNewerFormat) {
			out.Signed, _ = trust.VerdictOf(err)
		}
		return out, nil
	}
	if err != nil {
		return out, err
	}
	out.Size, out.Keys, out.EtcdVersion = m.Database.Size, m.Database.Keys, m.Source.EtcdVersion
	out.Compact, out.Signed, out.Recipients = m.Database.CompactRevision, m.Signed, m.Object.Recipients
	out.auth = fmt.Sprint(m.Database.AuthRevision, m.Database.AuthEnabled) // enabling keeps the revision
	if m.MadeFrom != nil {
		out.MadeFrom = m.MadeFrom.Snapshot
	}
	out.NoQuorum, out.LockedUntil = !m.Source.Quorum, m.RetainUntil
	if _, marked := c.Verified[e.ID]; !marked {
		return out, nil
	}
	v, ok, err := r.Marks().Verification(ctx, e.ID)
	if _, about := damage.Of(ctx, err); about {
		return out, nil // a damaged result says nothing about the backup; a verification reports it
	}
	if ok && err == nil {
		out.Verified = &v
		if !v.OK {
			out.Problem = v.Problem
		}
	}
	return out, err
}
