package envelope

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"etcd-steward/backup/repo/object"
)

// BlockSize is the length of content in every frame but the last. All zstd decoders support windows of 8 MiB
// (RFC 8878, 3.1.1.1.2).
const BlockSize = 8 << 20

// ErrDamaged means that the object's bytes have changed, or do not match its manifest. Errors of the store
// and the destination, and missing keys, are not ErrDamaged.
var ErrDamaged = errors.New("object is damaged")

// ErrNoIdentity means that the object is encrypted, and no identity can read it.
var ErrNoIdentity = errors.New("no age identity that can read it")

// ErrAborted is returned by a Writer after Abort.
var ErrAborted = errors.New("aborted")

// Options of a Writer.
type Options struct {
	// Recipients can read the object. Without any, it is not encrypted.
	Recipients []age.Recipient
	// Workers compress in parallel; 0 means GOMAXPROCS, at most 4. There are at least two. A Writer holds
	// two frames, and about 2 MiB for each worker.
	Workers int
}

// Sealed describes an object for its manifest.
type Sealed struct {
	Size        int64 // of the object
	SHA256      object.SHA256
	BlockSize   int64
	Blocks      []object.Block
	ContentSize int64
	Recipients  []string // as text; empty for an unencrypted object
}

// Object returns the manifest's description of the object with a key.
func (s Sealed) Object(key string) object.DataObject {
	return object.DataObject{
		Key: key, Size: s.Size, SHA256: s.SHA256, Recipients: s.Recipients,
		BlockSize: s.BlockSize, Blocks: s.Blocks,
	}
}

// Fetch reads length bytes of the object from offset, or fewer if the object ends. The caller closes the
// reader. It is called from several goroutines, and once for one byte more than the object should have. It is
// responsible for retries.
type Fetch func(ctx context.Context, offset, length int64) (io.ReadCloser, error)

// DecodeOptions are the options of Decode.
type DecodeOptions struct {
	Identities []age.Identity
	// Workers decompress in parallel; 0 means GOMAXPROCS. The memory limit of Decode can reduce them.
	Workers int
	// Progress is called with the number of stored bytes that were read, from one goroutine at a time. The
	// last call has the object's size.
	Progress func(done int64)
	// WholeObject also compares the SHA-256 of the stored object. Without it, age and the hashes of the
	// blocks check every byte.
	WholeObject bool
}

func workers(n, most int) int {
	if n <= 0 {
		n = runtime.GOMAXPROCS(0)
		n = min(n, most)
	}
	return n
}

// encoderWindow is how far back a frame may refer. etcd's pages resemble their neighbours: for a 2 GB file,
// windows from 512 KiB to 8 MiB had the same ratio (6.06). It is also the share of one worker.
const encoderWindow = 1 << 20

// newEncoder returns a streaming encoder that compresses its input where it has collected it. EncodeAll would
// copy each block twice more, into the window and within it.
func newEncoder(workers int) (*zstd.Encoder, error) {
	// These are all options that affect the bytes. With one worker, the library would not work in place.
	// The window comes first, or the level halves the blocks, which takes 3 % more time.
	enc, err := zstd.NewWriter(nil, zstd.WithWindowSize(encoderWindow), zstd.WithEncoderCRC(true),
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithConcurrentBlocks(true),
		zstd.WithEncoderConcurrency(max(workers, 2)))
	if err != nil {
		return nil, fmt.Errorf("open the compressor: %w", err)
	}
	return enc, nil
}

// A frame collects the compressed form of one block.
type frame struct {
	data    []byte // room for a longer header, then what the encoder has written
	content int    // bytes of the block so far
}

// headerRoom is what a header grows by at most: the field with the content's size (RFC 8878, 3.1.1.1.4).
const headerRoom = 8

// reset empties the frame. Its buffer has room for content that does not compress: one that grows in steps
// would leave several times its size as garbage.
func (f *frame) reset(blockSize int) {
	if f.data == nil {
		f.data = make([]byte, 0, blockSize+4096)
	}
	f.data, f.content = f.data[:headerRoom], 0
}

// Write implements io.Writer for the encoder.
func (f *frame) Write(p []byte) (int, error) {
	f.data = append(f.data, p...)
	return len(p), nil
}

// withSize returns the complete frame. A stream's header lacks the size of the content, which is added here.
func (f *frame) withSize() ([]byte, error) {
	var h zstd.Header
	blocks, err := h.DecodeAndStrip(f.data[headerRoom:])
	if err != nil || h.HasFCS { // short frames are written in one piece, and have it
		return f.data[headerRoom:], err
	}
	h.HasFCS, h.FrameContentSize = true, uint64(f.content)
	header, err := h.AppendTo(nil)
	if err != nil {
		return nil, err
	}
	whole := f.data[len(f.data)-len(blocks)-len(header):]
	copy(whole, header)
	return whole, nil
}

// newDecoder bounds what a hostile frame can allocate: blockSize of content, and no larger window.
func newDecoder(workers, blockSize int) (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(workers), zstd.IgnoreChecksum(false),
		zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(uint64(max(blockSize, 1<<20))),
		zstd.WithDecoderMaxWindow(32<<20), zstd.WithDecoderLowmem(true))
}

// decodeFrame decodes frames, whose content must fill out exactly.
func decodeFrame(dec *zstd.Decoder, frames, out []byte) error {
	got, err := dec.DecodeAll(frames, out[:0:len(out)])
	if err == nil && len(got) != len(out) {
		err = fmt.Errorf("%d bytes of content instead of %d", len(got), len(out))
	}
	return err
}
