package restore

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"testing"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/storage/schema"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// TestReadBuilt is a regression test: of a snapshot that was taken during a compaction, a resumed rebuild
// reported another hash than the other masters.
func TestReadBuilt(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, o := snapshotOf(t, "3.6"), memberOptions(t, t.TempDir(), 1)[0]
	o.File = filepath.Join(t.TempDir(), "snapshot.db")
	db, err := os.ReadFile(s.path)
	check(err)
	check(os.WriteFile(o.File, db[:len(db)-sha256.Size], 0o600))
	scheduled := revision.Record{Revision: s.revision - 5}
	check(dbfile.Update(o.File, func(tx *bolt.Tx) error {
		return tx.Bucket(schema.Meta.Name()).Put(schema.ScheduledCompactKeyName, scheduled.AppendKey(nil))
	}))
	db, err = os.ReadFile(o.File)
	check(err)
	sum := sha256.Sum256(db)
	check(os.WriteFile(o.File, append(db, sum[:]...), 0o600))

	r, err := DataDir(t.Context(), o)
	check(err)
	want, err := r.Built()
	check(err)
	got, err := ReadBuilt(t.Context(), r.DataDir, r.Bump, scheduled.Revision)
	if err != nil || got != want || got.CompactRevision != scheduled.Revision {
		t.Errorf("got %#v, %v; want %#v", got, err, want)
	}
}
