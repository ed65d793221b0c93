package envelope

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"etcd-steward/backup/repo/object"
)

// Writer seals content. Write and Close are for one goroutine; any can call Abort.
//
// Content goes straight to the compressor, whose workers share one block at a time. Another goroutine
// encrypts and writes the frame of the block before.
type Writer struct {
	blockSize int

	ctx    context.Context // ends with the first error, as its cause
	cancel context.CancelCauseFunc
	joined sync.WaitGroup

	mu    sync.Mutex // held while enc is used, which Abort must end
	enc   *zstd.Encoder
	cur   *frame // being filled; nil if there is none
	ended bool   // Close was called

	free, full chan *frame

	dst    counted
	plain  io.Writer // dst, or age on it
	age    io.Closer // nil without recipients
	sealed Sealed    // of the writing goroutine until it is joined
}

// frames is how many a Writer holds: one is filled while the other is written.
const frames = 2

// NewWriter begins an object on dst and writes the age header. The caller must Close or Abort.
func NewWriter(dst io.Writer, o Options) (*Writer, error) { return newWriter(dst, o, BlockSize) }

func newWriter(dst io.Writer, o Options, blockSize int) (*Writer, error) {
	w := &Writer{
		blockSize: blockSize, dst: counted{w: dst, sum: sha256.New()}, free: make(chan *frame, frames),
		full: make(chan *frame, frames),
	}
	w.sealed.BlockSize = int64(blockSize)
	w.plain = &w.dst
	if len(o.Recipients) > 0 {
		for _, r := range o.Recipients {
			text, ok := r.(fmt.Stringer)
			if !ok {
				return nil, fmt.Errorf("recipient of type %T has no public key for the manifest", r)
			}
			w.sealed.Recipients = append(w.sealed.Recipients, text.String())
		}
		enc, err := age.Encrypt(&w.dst, o.Recipients...)
		if err != nil {
			return nil, fmt.Errorf("encrypt: %w", err)
		}
		w.plain, w.age = enc, enc
	}
	var err error
	if w.enc, err = newEncoder(workers(o.Workers, 4)); err != nil {
		return nil, err
	}
	w.ctx, w.cancel = context.WithCancelCause(context.Background())
	for range frames {
		w.free <- &frame{}
	}
	w.joined.Go(w.deliver)
	return w, nil
}

// Write accepts content in pieces of any size. It blocks while the workers or the destination are busy, and
// fails once the destination has failed or Abort was called.
func (w *Writer) Write(p []byte) (n int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return 0, errors.New("write to a closed envelope")
	}
	for len(p) > 0 {
		if w.cur == nil {
			var ok bool
			if w.cur, ok = receive(w.ctx, w.free); !ok {
				return n, context.Cause(w.ctx)
			}
			w.cur.reset(w.blockSize)
			w.enc.Reset(w.cur)
		}
		k, err := w.enc.Write(p[:min(len(p), w.blockSize-w.cur.content)])
		n, p, w.cur.content = n+k, p[k:], w.cur.content+k
		if err != nil {
			w.cancel(fmt.Errorf("compress: %w", err))
		}
		if err != nil || w.cur.content == w.blockSize {
			w.endFrame()
		}
	}
	return n, nil
}

// endFrame stops the compressor's workers, and passes the frame on if there is one. The channel has room for
// all frames.
func (w *Writer) endFrame() {
	if w.cur == nil {
		return
	}
	if err := w.enc.Close(); err != nil {
		w.cancel(fmt.Errorf("compress: %w", err))
	}
	w.full <- w.cur
	w.cur = nil
}

// Close completes the object and describes it. The object is complete only without an error. Close does not
// close the destination.
func (w *Writer) Close() (Sealed, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return Sealed{}, errors.New("close a closed envelope")
	}
	w.ended = true
	w.endFrame()
	close(w.full)
	w.joined.Wait()
	err := context.Cause(w.ctx)
	w.cancel(nil)
	if err != nil {
		return Sealed{}, err
	}
	return w.sealed, nil
}

// Abort stops writing to the destination before it returns. It can be called at any time and more than once;
// after Close it does nothing.
func (w *Writer) Abort() {
	w.cancel(ErrAborted)
	w.joined.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.endFrame()
}

// receive returns the next value; false if the channel is closed or ctx has ended.
func receive[T any](ctx context.Context, from <-chan T) (v T, ok bool) {
	if ctx.Err() != nil {
		return v, false
	}
	select {
	case v, ok = <-from:
	case <-ctx.Done():
	}
	return v, ok
}

// deliver writes the frames, then age's last chunk.
func (w *Writer) deliver() {
	for {
		f, ok := receive(w.ctx, w.full)
		if !ok {
			break
		}
		data, err := f.withSize()
		if err == nil {
			_, err = w.plain.Write(data)
		}
		if err != nil {
			w.cancel(fmt.Errorf("write the sealed object: %w", err))
			return
		}
		block := object.Block{Size: int64(len(data)), SHA256: sha256.Sum256(data)}
		w.sealed.Blocks = append(w.sealed.Blocks, block)
		w.sealed.ContentSize += int64(f.content)
		w.free <- f
	}
	if w.ctx.Err() != nil {
		return
	}
	if w.age != nil {
		if err := w.age.Close(); err != nil {
			w.cancel(fmt.Errorf("write the sealed object: %w", err))
			return
		}
	}
	w.sealed.Size = w.dst.n
	w.dst.sum.Sum(w.sealed.SHA256[:0])
}

// counted hashes and counts the bytes that it writes.
type counted struct {
	w   io.Writer
	sum hash.Hash
	n   int64
}

func (c *counted) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.sum.Write(p[:n])
	c.n += int64(n)
	return n, err
}
