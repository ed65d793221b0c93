package rekey

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/rootdir"
)

// rewrapped is an object with its new header, in a file without a name.
type rewrapped struct {
	file *os.File
	size int64
	// The hashes of the old object, of the new one, and of the payload that they share.
	oldSum, sum, payloadSum object.SHA256
	oldHeader               []byte // nil if it is not encrypted
	key                     envelope.FileKey
}

func (f *rewrapped) source() store.Source {
	return store.Source{Reader: io.NewSectionReader(f.file, 0, f.size), Size: f.size, SHA256: f.sum}
}

func (f *rewrapped) close() { _ = f.file.Close() }

// rewrap reads an object of a size to its end, and closes it. The caller closes the result.
func (r *run) rewrap(body io.ReadCloser, size int64, encrypted bool) (*rewrapped, error) {
	defer func() { _ = body.Close() }()
	f, oldSum, sum, payloadSum := &rewrapped{}, sha256.New(), sha256.New(), sha256.New()
	payload := io.TeeReader(io.LimitReader(body, size+1), oldSum)
	var header []byte
	var err error
	if encrypted {
		if f.oldHeader, payload, err = envelope.SplitHeader(payload); err != nil {
			return nil, err
		}
		f.key, err = envelope.UnwrapFileKey(f.oldHeader, r.Identities)
		if errors.Is(err, envelope.ErrNoIdentity) {
			return nil, fail.Hint(err, "repeat the command with every identity that was ever used: "+
				"--identity FILE --identity FILE")
		} else if err != nil {
			return nil, err
		}
		if header, err = f.key.Header(r.Recipients); err != nil {
			return nil, err
		}
	}
	if f.file, err = r.tempFile(); err != nil {
		return nil, err
	}
	f.size, err = io.Copy(io.MultiWriter(f.file, sum),
		io.MultiReader(bytes.NewReader(header), io.TeeReader(payload, payloadSum)))
	if err == nil && f.size-int64(len(header)-len(f.oldHeader)) != size {
		err = damage.Errorf("the object does not have %d bytes", size)
	}
	if err != nil {
		f.close()
		return nil, err
	}
	f.oldSum, f.sum = object.SHA256(oldSum.Sum(nil)), object.SHA256(sum.Sum(nil))
	f.payloadSum = object.SHA256(payloadSum.Sum(nil))
	return f, nil
}

// tempFile returns a file that has no name, so that a crash leaves nothing behind.
func (r *run) tempFile() (*os.File, error) {
	if err := rootdir.MkdirAll(r.Scratch, 0o700); err != nil {
		return nil, fmt.Errorf("create the spool directory: %w", err)
	}
	return plaintext.Unnamed(r.Scratch)
}

// putData stores the data object of a manifest under the same name, and returns its new description and the
// end of its lock.
func (r *run) putData(ctx context.Context, o object.DataObject) (object.DataObject, time.Time, error) {
	body, err := r.From.Store().Get(ctx, o.Key, 0, -1)
	if err != nil {
		return o, time.Time{}, err
	}
	f, err := r.rewrap(body, o.Size, o.Encrypted())
	if err != nil {
		return o, time.Time{}, err
	}
	defer f.close()
	if f.oldSum != o.SHA256 {
		return o, time.Time{}, damage.Errorf("%s does not have the SHA-256 in its manifest", o.Key)
	}
	if o.Size, o.SHA256 = f.size, f.sum; o.Encrypted() {
		o.Recipients = r.result.Recipients
	}
	info, err := r.To.Store().Put(ctx, o.Key, f.source(), store.PutOptions{IfAbsent: true, Retain: true})
	if errors.Is(err, store.Exists) {
		if info, err = r.To.Store().Head(ctx, o.Key); err == nil {
			o.Size, o.SHA256, err = r.adoptData(ctx, o.Key, f)
		}
	}
	return o, info.RetainUntil.UTC(), err
}

// adoptData returns the size and the hash of the data that an interrupted run has stored without a manifest.
// They cannot be replaced, and their header differs: wrapping is randomized. They count if they have the same
// payload, and a header other than the old one that was made with the same file key.
func (r *run) adoptData(ctx context.Context, key string, f *rewrapped) (int64, object.SHA256, error) {
	body, err := r.To.Store().Get(ctx, key, 0, -1)
	if err != nil {
		return 0, object.SHA256{}, err
	}
	defer func() { _ = body.Close() }()
	sum, payloadSum := sha256.New(), sha256.New()
	payload := io.TeeReader(io.LimitReader(body, 2*f.size), sum)
	var header []byte
	if f.oldHeader != nil {
		header, payload, err = envelope.SplitHeader(payload)
		if err != nil || bytes.Equal(header, f.oldHeader) || !f.key.Fits(header) {
			return 0, object.SHA256{}, r.occupied(ctx, err)
		}
	}
	n, err := io.Copy(payloadSum, payload)
	if err != nil || object.SHA256(payloadSum.Sum(nil)) != f.payloadSum {
		return 0, object.SHA256{}, r.occupied(ctx, err)
	}
	return int64(len(header)) + n, object.SHA256(sum.Sum(nil)), nil
}
