package changelog

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
)

// A sealed segment is age(zstd frames, trailer). Each frame is independent and holds frameSize bytes of
// content, the last one fewer. The trailer is a zstd skippable frame, which every zstd decoder ignores, with
// the SHA-256 of all frames: zstd's own checksums cover the content, not every bit of the frames.
const (
	frameSize    = 8 << 20
	trailerMagic = 0x184D2A5E // one of zstd's sixteen magics of skippable frames (RFC 8878, 3.1.2)
	trailerLen   = 8 + sha256.Size
	// frameWindow is how far back a match may lie. The encoder keeps twice as much memory.
	frameWindow = 2 << 20
	// streamBuffer is how much of a small segment is read or written at once.
	streamBuffer = 64 << 10
)

// SealWriter compresses and encrypts a segment's content.
type SealWriter struct {
	out   io.Writer      // age, or dst if nothing is encrypted
	age   io.WriteCloser // nil: not encrypted
	zstd  *zstd.Encoder
	sum   hash.Hash
	block []byte
	frame []byte
	err   error
}

// NewSealWriter writes to dst, encrypted to recipients. Without recipients nothing is encrypted.
func NewSealWriter(dst io.Writer, recipients []age.Recipient) (*SealWriter, error) {
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(true),
		zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(frameWindow))
	if err != nil {
		return nil, fmt.Errorf("seal segment: %w", err)
	}
	w := &SealWriter{zstd: enc, sum: sha256.New()}
	return w, w.Reset(dst, recipients)
}

// Reset begins another segment with the same buffers.
func (w *SealWriter) Reset(dst io.Writer, recipients []age.Recipient) (err error) {
	w.out, w.age, w.err, w.block = dst, nil, nil, w.block[:0]
	w.sum.Reset()
	if len(recipients) == 0 {
		return nil
	}
	if w.age, err = age.Encrypt(dst, recipients...); err != nil {
		return w.setError(err)
	}
	w.out = w.age
	return nil
}

// Write implements io.Writer. It does not keep p.
func (w *SealWriter) Write(p []byte) (n int, err error) {
	for len(p) > 0 && w.err == nil {
		k := min(len(p), frameSize-len(w.block))
		if need := len(w.block) + k; need > cap(w.block) { // doubling leaves less behind than append does
			w.block = slices.Grow(w.block, min(frameSize, max(streamBuffer, 2*need))-len(w.block))
		}
		w.block = append(w.block, p[:k]...)
		p, n = p[k:], n+k
		if len(w.block) == frameSize {
			w.writeFrame()
		}
	}
	return n, w.err
}

// Close writes the last frame and the trailer. It does not close dst.
func (w *SealWriter) Close() error {
	if len(w.block) > 0 && w.err == nil {
		w.writeFrame()
	}
	if w.err != nil {
		return w.err
	}
	t := binary.LittleEndian.AppendUint32(nil, trailerMagic)
	t = binary.LittleEndian.AppendUint32(t, sha256.Size)
	_, err := w.out.Write(w.sum.Sum(t))
	if err == nil && w.age != nil {
		err = w.age.Close()
	}
	if err != nil {
		return w.setError(err)
	}
	w.err = errors.New("segment is closed")
	return nil
}

func (w *SealWriter) writeFrame() {
	w.frame = w.zstd.EncodeAll(w.block, w.frame[:0])
	w.block = w.block[:0]
	w.sum.Write(w.frame)
	if _, err := w.out.Write(w.frame); err != nil {
		_ = w.setError(err)
	}
}

func (w *SealWriter) setError(err error) error {
	w.err = fmt.Errorf("seal segment: %w", err)
	return w.err
}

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
