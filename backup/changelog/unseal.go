package changelog

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
)

// UnsealReader returns a sealed segment's content. It returns io.EOF only if the trailer's hash matched.
type UnsealReader struct {
	zstd *zstd.Decoder
	src  *trailed
}

// NewUnsealReader reads a sealed segment from r. It takes a few frames' memory, whatever r holds. Close it
// after use.
func NewUnsealReader(r io.Reader, encrypted bool, identities []age.Identity) (*UnsealReader, error) {
	return newUnsealReader(r, encrypted, identities, streamBuffer)
}

func newUnsealReader(r io.Reader, encrypted bool, identities []age.Identity, buffer int,
) (*UnsealReader, error) {
	src := &source{r: r}
	var plain io.Reader = src
	if encrypted {
		dec, err := age.Decrypt(src, identities...)
		if err != nil {
			return nil, fmt.Errorf("decrypt segment: %w", src.blame(err))
		}
		plain = dec
	}
	t := &trailed{r: plain, sum: sha256.New(), src: src, buf: make([]byte, buffer)}
	dec, err := newDecompressor(t)
	if err != nil {
		return nil, fmt.Errorf("decompress segment: %w", src.blame(err))
	}
	return &UnsealReader{zstd: dec, src: t}, nil
}

// decompressors keeps the buffers of closed readers. A log has thousands of small segments, and allocating
// for each takes longer than decompressing it.
var decompressors sync.Pool

func newDecompressor(r io.Reader) (*zstd.Decoder, error) {
	if dec, ok := decompressors.Get().(*zstd.Decoder); ok {
		return dec, dec.Reset(r)
	}
	return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(frameSize), zstd.WithDecoderMaxMemory(2*frameSize))
}

// Read implements io.Reader. Any error that is not the source's own is ErrDamaged.
func (u *UnsealReader) Read(p []byte) (int, error) {
	if u.zstd == nil {
		return 0, zstd.ErrDecoderClosed
	}
	n, err := u.zstd.Read(p)
	switch {
	case err == nil || errors.Is(err, io.EOF) && u.src.done:
		return n, err
	case errors.Is(err, io.EOF):
		return n, errNoTrailer
	}
	return n, u.src.src.blame(err)
}

// Close frees the buffers. It does not close the source.
func (u *UnsealReader) Close() {
	if u.zstd != nil && u.zstd.Reset(nil) == nil {
		decompressors.Put(u.zstd)
	}
	u.zstd = nil
}

// source remembers how its reader failed, so that a lost connection is not taken for a damaged segment.
type source struct {
	r   io.Reader
	err error
}

func (s *source) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF {
		s.err = err
	}
	return n, err
}

// blame returns the source's own error if it had one, and otherwise ErrDamaged with err as the cause.
func (s *source) blame(err error) error {
	var none *age.NoIdentityMatchError
	switch {
	case s.err != nil:
		return s.err
	case errors.Is(err, ErrDamaged), errors.As(err, &none):
		return err
	}
	return damaged("%v", err) // without an io.EOF in its chain, which would pass for a good end
}

var errNoTrailer = damaged("it has no trailer")

// trailed passes on a stream without its last trailerLen bytes. At the end it compares them with the hash of
// the rest.
type trailed struct {
	r    io.Reader
	src  *source
	sum  hash.Hash
	buf  []byte // longer than the trailer
	from int    // buf[from:to] was read; all of it but the last trailerLen bytes may be returned
	to   int
	done bool
}

func (t *trailed) Read(p []byte) (int, error) {
	for empty := 0; t.to-t.from <= trailerLen; empty++ {
		t.to = copy(t.buf, t.buf[t.from:t.to])
		t.from = 0
		n, err := t.r.Read(t.buf[t.to:])
		t.to += n
		switch {
		case n > 0:
			empty = 0
		case err == io.EOF:
			return 0, t.checkTrailer()
		case err != nil:
			return 0, err
		case empty > 100:
			return 0, io.ErrNoProgress
		}
	}
	n := copy(p, t.buf[t.from:t.to-trailerLen])
	t.sum.Write(t.buf[t.from : t.from+n])
	t.from += n
	return n, nil
}

func (t *trailed) checkTrailer() error {
	tail := t.buf[t.from:t.to]
	if len(tail) != trailerLen || binary.LittleEndian.Uint32(tail) != trailerMagic ||
		binary.LittleEndian.Uint32(tail[4:]) != sha256.Size {
		return errNoTrailer
	}
	if subtle.ConstantTimeCompare(t.sum.Sum(nil), tail[8:]) != 1 {
		return damaged("its bytes do not match the hash in its trailer")
	}
	t.done = true
	return io.EOF
}
