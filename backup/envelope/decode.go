package envelope

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// memoryMax bounds the memory of one Decode: parts, frames and content.
const memoryMax = 80 << 20

// Decode reads an object with the manifest o, and writes its content to dst, block by block in any order; a
// nil dst only checks. Every stored byte is checked before anything that depends on it is written: by age's
// authentication, each frame's SHA-256, zstd's own checksum, sizes and order. An error leaves dst with some
// blocks written.
//
// It returns ErrDamaged, ErrNoIdentity (with a hint), or the error of fetch, dst or ctx. It uses at most 80
// MiB for any o. All its goroutines have ended when it returns.
func Decode(ctx context.Context, o object.DataObject, contentSize int64, fetch Fetch, dst io.WriterAt,
	opts DecodeOptions,
) error {
	if err := o.Validate(contentSize); err != nil {
		return fmt.Errorf("object %s: %w: %w", o.Key, ErrDamaged, err)
	}
	if o.Encrypted() && len(opts.Identities) == 0 {
		return noIdentity(o, errors.New("none was given"))
	}
	var largest int64
	for _, b := range o.Blocks {
		largest = max(largest, b.Size)
	}
	fit := (memoryMax - inFlight*partSize - largest) / (largest + o.BlockSize)
	n := max(1, min(workers(opts.Workers, 64), int(fit), len(o.Blocks)))
	frames, err := newDecoder(n, int(min(o.BlockSize, contentSize)))
	if err != nil {
		return fmt.Errorf("open the decompressor: %w", err)
	}
	d := &decoding{o: o, content: contentSize, dst: dst, zstd: frames, free: make(chan *buffers, n)}
	for range n {
		d.free <- &buffers{}
	}
	d.group, ctx = errgroup.WithContext(ctx)
	d.src = openObject(ctx, d.group, o, fetch, opts.WholeObject, opts.Progress)
	d.group.Go(func() error {
		plain, err := d.open(opts)
		if err == nil {
			err = d.split(ctx, plain)
		}
		if err == nil {
			err = d.src.finish(o.SHA256)
		}
		return err
	})
	return d.group.Wait()
}

type decoding struct {
	o       object.DataObject
	content int64
	dst     io.WriterAt
	src     *fetcher
	zstd    *zstd.Decoder
	group   *errgroup.Group
	free    chan *buffers
}

// buffers are for the frame and the content of one block.
type buffers struct{ frame, content []byte }

// open returns the stream of frames.
func (d *decoding) open(opts DecodeOptions) (io.Reader, error) {
	if !d.o.Encrypted() {
		return d.src, nil
	}
	plain, err := age.Decrypt(d.src, opts.Identities...)
	var noMatch *age.NoIdentityMatchError
	switch {
	case err == nil:
		return plain, nil
	case d.src.failed() != nil:
		return nil, d.src.failed()
	case errors.As(err, &noMatch) && !HoldsRecipient(d.o.Recipients, opts.Identities):
		return nil, noIdentity(d.o, errors.New("none of the identities given matches"))
	default: // the header is damaged if one of the identities should match
		return nil, d.src.damaged(0, "age header: %w", err)
	}
}

func noIdentity(o object.DataObject, why error) error {
	return fail.Hint(fmt.Errorf("object %s is encrypted to %s: %w: %w", o.Key,
		strings.Join(o.Recipients, ", "), ErrNoIdentity, why),
		hint.F("pass the secret key of one of these public keys: --identity FILE ({age-keygen -y FILE} shows its public key)"))
}

// HoldsRecipient reports whether one of the identities belongs to one of the recipients. If the object still
// cannot be opened, it is damaged.
func HoldsRecipient(recipients []string, identities []age.Identity) bool {
	return slices.ContainsFunc(identities, func(id age.Identity) bool {
		switch id := id.(type) {
		case *age.X25519Identity:
			return slices.Contains(recipients, id.Recipient().String())
		case *age.HybridIdentity:
			return slices.Contains(recipients, id.Recipient().String())
		case *FileKeys:
			return HoldsRecipient(recipients, id.identities)
		}
		return false
	})
}

// KnowRecipients reports whether all identities know their recipients, so that HoldsRecipient tells whether
// they open an object. Those of plugins, and keys that were handed over, do not.
func KnowRecipients(identities []age.Identity) bool {
	return !slices.ContainsFunc(identities, func(id age.Identity) bool {
		switch id := id.(type) {
		case *age.X25519Identity, *age.HybridIdentity:
			return false
		case *FileKeys:
			return len(id.identities) == 0 || !KnowRecipients(id.identities)
		}
		return true
	})
}

// split cuts the stream into the frames of the manifest, which are decoded in parallel.
func (d *decoding) split(ctx context.Context, plain io.Reader) error {
	for i, b := range d.o.Blocks {
		buf, ok := receive(ctx, d.free)
		if !ok {
			return ctx.Err()
		}
		if int64(cap(buf.frame)) < b.Size {
			buf.frame = make([]byte, b.Size)
		}
		buf.frame = buf.frame[:b.Size]
		if _, err := io.ReadFull(plain, buf.frame); err != nil {
			return d.streamError(err, i)
		}
		d.group.Go(func() error {
			err := d.block(buf, i)
			d.free <- buf
			return err
		})
	}
	var extra [1]byte
	switch n, err := io.ReadFull(plain, extra[:]); {
	case n > 0:
		return d.src.damaged(d.src.off, "it continues after the %d blocks of its manifest", len(d.o.Blocks))
	case err != io.EOF: //nolint:errorlint // io.ReadFull returns this value
		return d.streamError(err, len(d.o.Blocks))
	}
	return nil
}

// streamError distinguishes a failed fetch from damage.
func (d *decoding) streamError(err error, block int) error {
	if failed := d.src.failed(); failed != nil {
		return failed
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("the stream ends early")
	}
	return d.src.damaged(d.src.off, "block %d of %d: %w", block+1, len(d.o.Blocks), err)
}

// block decodes the frame of one block and writes its content.
func (d *decoding) block(buf *buffers, i int) error {
	at := int64(i) * d.o.BlockSize
	size := min(d.o.BlockSize, d.content-at)
	if int64(cap(buf.content)) < size {
		buf.content = make([]byte, size)
	}
	content := buf.content[:size]
	var err error
	if sha256.Sum256(buf.frame) != d.o.Blocks[i].SHA256 {
		err = errors.New("its SHA-256 is not the one in the manifest")
	} else {
		err = decodeFrame(d.zstd, buf.frame, content)
	}
	if err != nil {
		return fmt.Errorf("object %s: %w: block %d of %d, content from byte %d: %w", d.o.Key, ErrDamaged, i+1,
			len(d.o.Blocks), at, err)
	}
	if d.dst == nil {
		return nil
	}
	if _, err := d.dst.WriteAt(content, at); err != nil {
		return fmt.Errorf("write %d bytes of content at byte %d: %w", size, at, err)
	}
	return nil
}

// CheckBytes reads an object and compares its length and SHA-256 with its manifest. It needs no identity.
func CheckBytes(ctx context.Context, o object.DataObject, fetch Fetch, progress func(int64)) error {
	if o.Size <= 0 {
		return fmt.Errorf("object %s: %w: a size of %d bytes", o.Key, ErrDamaged, o.Size)
	}
	g, ctx := errgroup.WithContext(ctx)
	src := openObject(ctx, g, o, fetch, true, progress)
	g.Go(func() error { return src.finish(o.SHA256) })
	return g.Wait()
}
