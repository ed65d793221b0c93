package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
)

// sealFile writes the object of a snapshot file to dst, and compares the bytes with the hash of the verified
// file.
func sealFile(ctx context.Context, path string, dst *os.File, full rebuild.Full, to []age.Recipient,
	progress point.Progress,
) (sealed envelope.Sealed, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("seal the snapshot: %w", err)
		}
	}()
	f, err := os.Open(path)
	if err != nil {
		return sealed, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	w, err := envelope.NewWriter(disk.LimitedWriter(ctx, dst), envelope.Options{Recipients: to})
	if err != nil {
		return sealed, err
	}
	defer w.Abort()
	h := sha256.New()
	src := newFileReader(ctx, f, full.Size-sha256.Size, progress.Stage("seal", full.Size))
	if _, err := io.Copy(w, io.TeeReader(src, h)); err != nil {
		return sealed, explainWrite(ctx, err)
	}
	if sum := object.SHA256(h.Sum(nil)); sum != full.SHA256 {
		return sealed,
			fmt.Errorf(
				"the file had SHA-256 %s when it was verified and has %s now: suspect the disk",
				full.SHA256, sum)
	}
	if n, err := w.Write(full.SHA256[:]); err != nil {
		return sealed, explainWrite(ctx, fmt.Errorf("after %d bytes of the trailer: %w", n, err))
	}
	if sealed, err = w.Close(); err != nil {
		return sealed, explainWrite(ctx, err)
	}
	return sealed, nil
}

// explainWrite adds a hint to the error of a write.
func explainWrite(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fail.Hint(err, "choose a directory with more space with --spool-dir")
}
