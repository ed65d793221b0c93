package foreign

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"hash/fnv"
	"io"
	"slices"
	"unicode/utf8"
)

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
