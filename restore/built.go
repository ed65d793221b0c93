package restore

import (
	"context"
	"fmt"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/datadir"
)

// Built identifies the content of a restored data directory, so that hosts can compare theirs before etcd
// starts on any of them.
type Built struct {
	Revision        revision.Revision `json:"revision"`
	CompactRevision revision.Revision `json:"compact_revision"`
	NewRevision     revision.Revision `json:"new_revision"`
	HashKV          uint32            `json:"hash_kv"` // at Revision and CompactRevision
	// Other is the SHA-256 of leases, users, roles, alarms and members.
	Other object.SHA256 `json:"other"`
}

// String describes the data for a comparison.
func (b Built) String() string {
	return fmt.Sprintf("revision %d, HashKV %08x, others %.8s", b.Revision, b.HashKV, b.Other)
}

// Built returns the identity of what was restored.
func (r Result) Built() (Built, error) {
	b := Built{
		Revision: r.Revision, CompactRevision: r.CompactRevision, NewRevision: r.NewRevision,
		HashKV: r.HashKV,
	}
	err := dbfile.Read(datadir.DBPath(r.DataDir), func(f *dbfile.File) (err error) {
		b.Other, err = f.Digest()
		return err
	})
	return b, err
}

// ReadBuilt reads the same from a directory that was restored with that bump, and on which no etcd has run.
// compacted is the backup's compaction revision. If that compaction was unfinished, the bump has replaced it.
func ReadBuilt(ctx context.Context, dataDir string, bump int64, compacted revision.Revision) (
	b Built, err error,
) {
	err = dbfile.Read(datadir.DBPath(dataDir), func(f *dbfile.File) error {
		newest, scheduled, err := f.Revisions()
		if err != nil {
			return err
		}
		if bump > 0 { // the end of leases may follow it
			newest = scheduled
		}
		b.Revision, b.NewRevision = newest-revision.Revision(bump), newest
		if b.CompactRevision, err = f.FinishedCompaction(); err != nil {
			return err
		}
		b.HashKV, b.CompactRevision, err = hashAsRebuilt(ctx, dataDir, f, b.Revision,
			max(b.CompactRevision, compacted))
		if err != nil {
			return err
		}
		b.Other, err = f.Digest()
		return err
	})
	return b, err
}
