package dbfile_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/internal/host/disk"
)

// TestWritesAreLimited appends 4 MiB of records and copies the file, each at 1 MiB/s on a simulated clock.
func TestWritesAreLimited(t *testing.T) {
	path, copied := writeAll(t, sampleFile(10)), filepath.Join(t.TempDir(), "copy")
	synctest.Test(t, func(t *testing.T) {
		ctx := disk.WithWriteLimit(t.Context(), disk.NewWriteLimit(1<<20))
		limited := func(file string, write func() error) {
			began := time.Now()
			if err := write(); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took < 4*time.Second || took > 6*time.Second {
				t.Errorf("writing %s took %v, want 4 to 6 s", filepath.Base(file), took)
			}
		}
		limited(path, func() error {
			e, err := dbfile.OpenEdit(ctx, path, dbfile.EditOptions{BatchBytes: 1 << 20})
			for i := int64(0); i < 64 && err == nil; i++ {
				_, err = e.Put(record(t, revKey(12+i, 0), value("k", 64<<10)))
			}
			if err != nil {
				return err
			}
			return e.Finish()
		})
		limited(copied, func() error {
			return dbfile.Read(path, func(f *dbfile.File) error { return f.CopyCompacted(ctx, copied, 0) })
		})
	})
}
