package foreign

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
	"slices"
	"unicode/utf8"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// Accept says which databases are used without a matching SHA-256. Their structure must be intact.
type Accept int

// Each value includes those before it.
const (
	AcceptHashed   Accept = iota // none
	AcceptCopied                 // one without a SHA-256, as from a data directory
	AcceptReopened               // a snapshot that a program has opened for writing
)

// Replace continues with another database, below a directory of NewDir.
func (f *File) Replace(db string) { f.DB, f.own, f.hashed = db, nil, nil }

// Seal checks the database, and makes DB a snapshot as `etcdctl snapshot save` writes it. It does not apply
// the write-ahead log.
func (f *File) Seal(ctx context.Context, accept Accept) error {
	var length int64
	err := dbfile.Read(f.DB, func(db *dbfile.File) (err error) {
		if length, err = f.checkHash(ctx, db, accept); err != nil {
			return err
		}
		if f.Revision, f.Compact, err = db.Revisions(); err == nil {
			f.Raft, err = db.Raft()
		}
		return err
	})
	if err == nil && (!f.Hashed || length != f.Size+trailerSize) {
		err = f.writeTrailer(ctx)
	}
	if err == nil && f.own == nil {
		err = os.Chtimes(f.DB, f.Time, f.Time)
	}
	return f.Explain(err)
}

// Check reads every page and record of the sealed database. A SHA-256 does not prove that etcd's own file
// was intact.
func (f *File) Check(ctx context.Context) (info dbfile.Info, err error) {
	err = dbfile.Read(f.DB, func(db *dbfile.File) (err error) {
		if err = db.Check(ctx); err == nil {
			info, err = db.Info(ctx)
		}
		return err
	})
	return info, f.Explain(err)
}

// checkHash returns the length of the file.
func (f *File) checkHash(ctx context.Context, db *dbfile.File, accept Accept) (int64, error) {
	file, err := rootdir.OpenNamed(f.DB)
	if err != nil {
		return 0, err
	}
	defer func() { _ = file.Close() }()
	length, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, err
	}
	e, err := findEnding(ctx, file, length, cmp.Or(f.hashed, newPrefixHash()))
	if err != nil {
		return 0, err
	}
	f.Size, f.SHA256, f.Hashed, f.hashed = e.size, object.SHA256(e.sum), bytes.Equal(e.sum, e.trailer), nil
	if f.Hashed {
		return length, nil
	}
	if e.trailer != nil {
		if reopened, err := wasReopened(ctx, file, e); err != nil || !reopened {
			return 0, cmp.Or(err, fmt.Errorf("the snapshot is damaged: its SHA-256 is %x, but its trailer has %x", e.sum, e.trailer))
		}
	}
	if err := db.CheckRecords(ctx, func(revision.Record) {}); err != nil {
		return 0, err
	}
	switch {
	case e.trailer != nil && accept < AcceptReopened:
		return 0, fail.New(fail.Wanting,
			errors.New("the snapshot does not match its SHA-256: a program such as `etcdutl hashkv` has opened it for writing, or it is damaged"),
			"its structure is intact; if you have no untouched copy, add --skip-hash-check")
	case e.trailer != nil:
		f.warn("the snapshot has changed since it was saved: only its structure was checked")
	case accept < AcceptCopied:
		return 0, fail.Refused(ErrNoHash,
			"a db file from a data directory has no hash, and may lack its last writes: pass the whole directory, or add --skip-hash-check")
	case f.WAL == "":
		f.warn("a copied db file has no SHA-256, and may lack its last writes: only its structure was checked")
	}
	return length, nil
}

func (f *File) writeTrailer(ctx context.Context) error {
	if f.own != nil {
		dir, err := f.NewDir()
		if err != nil {
			return err
		}
		copied := filepath.Join(dir, "db")
		if err := f.copyTo(ctx, copied, f.options.Progress.Stage(stage, f.Size)); err != nil {
			return err
		}
		f.Replace(copied)
	}
	file, err := os.OpenFile(f.DB, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(f.SHA256[:], f.Size)
	return errors.Join(err, file.Truncate(f.Size+trailerSize), file.Close())
}

// A snapshot is a database, whose length is a multiple of sectorSize, and its SHA-256: the trailer.
const (
	sectorSize  = 512
	trailerSize = sha256.Size
)

// Offsets in the two meta pages with which bbolt begins a file.
const (
	metaMagic, metaPageSize, metaPages, metaTxID, metaChecksum, metaEnd = 16, 24, 56, 64, 72, 80

	maxPageSize = 64 << 10
)

var order = binary.NativeEndian

func isMeta(page []byte) bool {
	return len(page) >= metaEnd && order.Uint32(page[metaMagic:]) == 0xED0CDAED
}

func checksumOf(meta []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(meta[metaMagic:metaChecksum])
	return h.Sum64()
}

func isValidMeta(page []byte) bool {
	return isMeta(page) && order.Uint64(page[metaChecksum:]) == checksumOf(page)
}

// A prefixHash hashes a database while it is unpacked, up to the last page in use. The trailer cannot come
// before that.
type prefixHash struct {
	hash.Hash
	done, limit int64
}

func newPrefixHash() *prefixHash { return &prefixHash{Hash: sha256.New(), limit: -1} }

func (h *prefixHash) Write(p []byte) (int, error) {
	if h.limit < 0 {
		if h.limit = 0; isValidMeta(p) {
			h.limit = int64(min(order.Uint64(p[metaPages:])*uint64(order.Uint32(p[metaPageSize:])), maxBytes))
		}
	}
	n, err := h.Hash.Write(p[:min(int64(len(p)), h.limit-h.done)])
	h.done += int64(n)
	return len(p), err
}

func hashRange(ctx context.Context, h io.Writer, f io.ReaderAt, from, to int64) error {
	buffer := make([]byte, chunkSize)
	for ; from < to && ctx.Err() == nil; from += chunkSize {
		b := buffer[:min(chunkSize, to-from)]
		if _, err := f.ReadAt(b, from); err != nil {
			return err
		}
		_, _ = h.Write(b)
	}
	return ctx.Err()
}

// An ending says where a database ends in its file.
type ending struct {
	size    int64
	sum     []byte // of that many bytes
	trailer []byte // nil if there is none
}

// findEnding finds the trailer, which log lines may follow. h has hashed a part of the file, or nothing.
func findEnding(ctx context.Context, f io.ReaderAt, length int64, h *prefixHash) (e ending, err error) {
	start := max(h.done, (length-maxText-trailerSize)/sectorSize*sectorSize)
	tail := make([]byte, length-start)
	if err := hashRange(ctx, h.Hash, f, h.done, start); err != nil {
		return e, err
	}
	if _, err := f.ReadAt(tail, start); err != nil {
		return e, err
	}
	text := len(bytes.TrimRightFunc(tail, func(r rune) bool {
		return r != utf8.RuneError && (r >= ' ' || !isBinary(byte(r)))
	}))
	for at := 0; at <= len(tail); at += sectorSize {
		here := ending{size: start + int64(at), sum: h.Sum(nil)}
		next := tail[at:min(at+trailerSize, len(tail))]
		if bytes.Equal(next, here.sum) {
			here.trailer = next
			return here, nil
		}
		if length%sectorSize != 0 && len(next) == trailerSize && at < text && text <= at+trailerSize {
			here.trailer = next // the last bytes that are no text
		}
		if e.trailer == nil {
			e = here
		}
		h.Hash.Write(tail[at:min(at+sectorSize, len(tail))])
	}
	return e, nil
}

// wasReopened reports whether bbolt has committed to a snapshot since it was saved. In a fresh one, the meta
// pages differ only in their transaction, and the first has the later one. Empty commits can keep that form.
// They are recognised by the trailer, which matches once they are undone.
func wasReopened(ctx context.Context, f io.ReaderAt, e ending) (bool, error) {
	const commits = 6 // `etcdutl hashkv` makes two
	head := make([]byte, min(e.size, maxPageSize+metaEnd))
	if _, err := f.ReadAt(head, 0); err != nil || !isValidMeta(head) {
		return false, err
	}
	second := head[min(int(order.Uint32(head[metaPageSize:])), len(head)):]
	if !isValidMeta(second) {
		return false, nil
	}
	last := order.Uint64(head[metaTxID:])
	if order.Uint64(second[metaTxID:]) != last-1 ||
		!bytes.Equal(head[metaMagic:metaTxID], second[metaMagic:metaTxID]) {
		return true, nil
	}
	var sums []hash.Hash
	var all []io.Writer
	for range commits {
		last--
		for i, meta := range [][]byte{head, second} {
			order.PutUint64(meta[metaTxID:], last-uint64(i))
			order.PutUint64(meta[metaChecksum:], checksumOf(meta))
		}
		h := sha256.New()
		h.Write(head)
		sums, all = append(sums, h), append(all, h)
	}
	err := hashRange(ctx, io.MultiWriter(all...), f, int64(len(head)), e.size)
	matches := func(h hash.Hash) bool { return bytes.Equal(h.Sum(nil), e.trailer) }
	return slices.ContainsFunc(sums, matches), err
}
