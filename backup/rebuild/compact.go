package rebuild

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// Full describes a full snapshot that was made offline.
type Full struct {
	// Info is what the new file says about itself.
	Info dbfile.Info
	// SHA256 is the trailer after the database.
	SHA256 object.SHA256
	// Size is the file's length with the trailer.
	Size int64
	// Proof is a recorded hash that the new file was found to have; nil if none can be compared with it.
	Proof *changelog.Proof
}

// Compact makes a full snapshot out of a file that To has made: without the history that etcd's compaction at
// a revision removes, without free pages, and with the SHA-256 trailer of etcd's own stream. At 0 it uses the
// compaction of the newest proof in res, so that the new snapshot holds as much history as the cluster did;
// without a proof it keeps all.
//
// Both files must have the same HashKV, and the new one every recorded hash that can be compared with it, or
// the error is damage.ErrNotProven. dst must not exist; remove it after an error. The caller makes its name
// in the directory durable.
func Compact(ctx context.Context, path, dst string, at revision.Revision, res Result) (full Full, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("make a full snapshot of revision %d: %w", res.Revision, err)
		}
	}()
	if n := len(res.Proofs); at == 0 && n > 0 {
		at = res.Proofs[n-1].CompactRevision
	}
	at = max(at, res.CompactRevision)
	var want uint32
	if err := dbfile.Read(path, func(f *dbfile.File) (err error) {
		if want, err = f.HashKV(ctx, res.Revision, at); err != nil {
			return err
		}
		return f.CopyCompacted(ctx, dst, at)
	}); err != nil {
		return full, err
	}
	if err := dbfile.Read(dst, func(f *dbfile.File) (err error) {
		full.Info, err = f.Info(ctx)
		return err
	}); err != nil {
		return full, err
	}
	if full.Info.HashKV != want || full.Info.Revision != res.Revision || full.Info.CompactRevision != at {
		return full, fmt.Errorf("%w: at revision %d with compaction at %d it is %08x before and %08x after",
			damage.ErrNotProven, res.Revision, at, want, full.Info.HashKV)
	}
	for i := len(res.Proofs) - 1; i >= 0; i-- {
		if res.Proofs[i].CompactRevision >= at {
			if err := Prove(ctx, dst, res.Proofs[i:i+1]); err != nil {
				return full, err
			}
			full.Proof = &res.Proofs[i]
			break
		}
	}
	full.SHA256, full.Size, err = addTrailer(dst)
	return full, err
}

// addTrailer appends the SHA-256 of a db file to it, as in a snapshot from etcd.
func addTrailer(path string) (sum object.SHA256, size int64, err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return sum, 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	h := sha256.New()
	if size, err = io.Copy(h, f); err != nil {
		return sum, 0, err
	}
	h.Sum(sum[:0])
	if _, err := f.Write(sum[:]); err != nil {
		return sum, 0, err
	}
	return sum, size + sha256.Size, f.Sync()
}
