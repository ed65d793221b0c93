package rebuild

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"filippo.io/age"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
)

func objectFetcher(r *repo.Repo, m *object.Manifest) envelope.Fetch {
	return func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
		return r.Data(ctx, m, offset, length)
	}
}

// FetchSnapshot writes a backup's content, with etcd's trailer, to a file, and checks every block. With
// whole, it also checks the hash of the stored object, and leaves the trailer to CheckTrailer.
func FetchSnapshot(ctx context.Context, r *repo.Repo, m *object.Manifest, f *os.File, ids []age.Identity,
	progress func(int64), whole bool,
) error {
	return decodeTo(ctx, m, objectFetcher(r, m), f,
		envelope.DecodeOptions{Identities: ids, Progress: progress, WholeObject: whole})
}

// UnpackSnapshot is FetchSnapshot for a local copy of the stored object.
func UnpackSnapshot(ctx context.Context, stored io.ReaderAt, m *object.Manifest, f *os.File,
	ids []age.Identity, progress func(int64),
) error {
	return decodeTo(ctx, m, func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
		return io.NopCloser(io.NewSectionReader(stored, offset, length)), ctx.Err()
	}, f, envelope.DecodeOptions{Identities: ids, Progress: progress})
}

func decodeTo(ctx context.Context, m *object.Manifest, fetch envelope.Fetch, f *os.File,
	o envelope.DecodeOptions,
) error {
	w := &localWriter{File: f, wrote: func(n int) { disk.Wrote(ctx, f, int64(n)) }}
	err := envelope.Decode(ctx, m.Object, m.ContentSize(), fetch, w, o)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return fail.Hint(fmt.Errorf("write the scratch file: %w", w.err),
			"choose a directory with more space with --spool-dir")
	}
	if err != nil || o.WholeObject {
		return err
	}
	if err := checkSnapshotEnd(m, f); err != nil {
		return fmt.Errorf("backup %s: %w", m.ID, err)
	}
	return nil
}

// localWriter remembers which writes failed. Several goroutines may write at once.
type localWriter struct {
	*os.File
	wrote func(n int)
	mu    sync.Mutex
	err   error
}

func (w *localWriter) WriteAt(p []byte, off int64) (int, error) {
	n, err := w.File.WriteAt(p, off)
	if err != nil {
		w.mu.Lock()
		w.err = errors.Join(w.err, err)
		w.mu.Unlock()
	}
	w.wrote(n)
	return n, err
}

// checkSnapshotEnd compares etcd's trailer with the manifest.
func checkSnapshotEnd(m *object.Manifest, f *os.File) error {
	var trailer object.SHA256
	if _, err := f.ReadAt(trailer[:], m.Database.Size); err != nil {
		return fmt.Errorf("read the scratch file: %w", err)
	}
	if trailer != m.Database.SHA256 {
		return damage.Errorf("etcd's trailer says SHA-256 %s, the manifest %s", trailer, m.Database.SHA256)
	}
	return nil
}

// CheckTrailer hashes a fetched database and compares it with etcd's trailer and with the manifest.
func CheckTrailer(ctx context.Context, m *object.Manifest, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if err := checkSnapshotEnd(m, f); err != nil {
		return err
	}
	h := sha256.New()
	const step = 8 << 20
	for at := int64(0); at < m.Database.Size; at += step {
		if err := ctx.Err(); err != nil {
			return err
		}
		if _, err := io.Copy(h, io.NewSectionReader(f, at, min(step, m.Database.Size-at))); err != nil {
			return fmt.Errorf("read the scratch file: %w", err)
		}
	}
	if sum := object.SHA256(h.Sum(nil)); sum != m.Database.SHA256 {
		return damage.Errorf("the database has SHA-256 %s, its trailer says %s", sum, m.Database.SHA256)
	}
	return nil
}

// CheckObject reads a backup's stored object and compares it with the manifest. It needs no identity.
func CheckObject(ctx context.Context, r *repo.Repo, m *object.Manifest, progress func(int64)) error {
	return envelope.CheckBytes(ctx, m.Object, objectFetcher(r, m), progress)
}
