package recorder

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"etcd-steward/internal/plaintext"
)

// buffer holds the open segment's records: in memory, or in an unlinked file if one transaction is too large.
type buffer struct {
	dir   string
	limit int // bytes held in memory
	mem   []byte
	file  *os.File
	saved int64 // bytes in file; mem follows them
}

// bufferMin is the size of an idle cluster's buffer.
const bufferMin = 64 << 10

// Len returns the number of bytes in the buffer.
func (b *buffer) Len() int64 { return b.saved + int64(len(b.mem)) }

// Write appends p.
func (b *buffer) Write(p []byte) (int, error) {
	if len(b.mem) > 0 && len(b.mem)+len(p) > b.limit {
		if err := b.spill(); err != nil {
			return 0, fmt.Errorf("spool a large transaction: %w", err)
		}
	}
	if need := len(b.mem) + len(p); need > cap(b.mem) { // doubling leaves less behind than append does
		b.mem = slices.Grow(b.mem, max(need, min(b.limit, max(bufferMin, 2*need)))-len(b.mem))
	}
	b.mem = append(b.mem, p...)
	return len(p), nil
}

func (b *buffer) spill() error {
	if b.file == nil {
		f, err := plaintext.Unnamed(b.dir)
		if err != nil {
			return err
		}
		b.file = f
	}
	if _, err := b.file.WriteAt(b.mem, b.saved); err != nil {
		return err
	}
	b.saved += int64(len(b.mem))
	b.mem = b.mem[:0]
	return nil
}

// Truncate removes what follows the first n bytes.
func (b *buffer) Truncate(n int64) {
	if n >= b.saved {
		b.mem = b.mem[:n-b.saved]
		return
	}
	b.saved, b.mem = n, b.mem[:0]
}

// Section returns a reader of the bytes between two offsets, valid until the next change of the buffer.
func (b *buffer) Section(from, to int64) io.Reader {
	return io.MultiReader(io.NewSectionReader(b.file, from, max(0, min(to, b.saved)-from)),
		bytes.NewReader(b.mem[max(from, b.saved)-b.saved:max(to, b.saved)-b.saved]))
}

// Reset empties the buffer and closes the file. Memory is kept, unless one large event had made it large.
func (b *buffer) Reset() error {
	b.mem, b.saved = b.mem[:0], 0
	if cap(b.mem) > 2*b.limit {
		b.mem = nil
	}
	f := b.file
	b.file = nil
	if f == nil {
		return nil
	}
	if err := f.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		return fmt.Errorf("close a spooled transaction: %w", err)
	}
	return nil
}
