package foreign

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"sync/atomic"

	"github.com/ulikunitz/xz"
	"github.com/ulikunitz/xz/lzma"
)

func decodeXz(ctx context.Context, r *bufio.Reader) (io.ReadCloser, error) {
	g := &xzGuard{from: r}
	g.next = g.stream
	if out := startFilter(ctx, g, "xz", "-dc", "-T1", fmt.Sprint("--memlimit=", maxWindow+1<<20)); out != nil {
		return guardedXz{out, g}, nil
	}
	z, err := xz.NewReader(g)
	return guardedXz{io.NopCloser(z), g}, err
}

// guardedXz reports the guard's refusal, which a decoder takes for the end of a damaged file.
type guardedXz struct {
	io.ReadCloser
	guard *xzGuard
}

func (x guardedXz) Read(p []byte) (int, error) {
	n, err := x.ReadCloser.Read(p)
	if err != nil && x.guard.refused.Load() {
		err = errWindow
	}
	return n, err
}

// An xzGuard passes an xz file on, up to a block with too large a window: the library has no limit of its
// own, and every block states one. It follows the file's lengths (tukaani.org/xz/xz-file-format.txt), and
// leaves whatever is malformed to the decoder.
type xzGuard struct {
	from *bufio.Reader
	// next returns the length of the next piece, given its first bytes, and chooses its own successor.
	next       func(head []byte) int64
	at, left   int64
	checkSize  int64  // of each block in this stream
	indexItems uint64 // that are still to come
	refused    atomic.Bool
}

const (
	xzBlockHeaderMax = 1024
	xzStreamHeader   = 12 // and its footer
	xzIndexCRC       = 4
	xzRest           = math.MaxInt64
)

func (g *xzGuard) Read(p []byte) (int, error) {
	for g.left == 0 {
		// Zeros stand for what a truncated file lacks.
		var head [xzBlockHeaderMax]byte
		there, err := g.from.Peek(len(head))
		if copy(head[:], there) == 0 {
			return 0, err
		}
		g.left = g.next(head[:])
	}
	if g.refused.Load() {
		return 0, errWindow
	}
	n, err := g.from.Read(p[:min(int64(len(p)), g.left)])
	g.at, g.left = g.at+int64(n), g.left-int64(n)
	return n, err
}

// aligned returns the length of a piece with its padding to four bytes.
func (g *xzGuard) aligned(length int64) int64 { return length + -(g.at+length)&3 }

func (g *xzGuard) stream(head []byte) int64 {
	if head[0] == 0 { // padding between streams
		return 4
	}
	g.next, g.checkSize = g.block, 0
	if kind := head[7] & 0xf; kind > 0 {
		g.checkSize = 4 << ((kind - 1) / 3)
	}
	return xzStreamHeader
}

func (g *xzGuard) block(head []byte) int64 {
	const lzma2 = "\x21\x01"
	if head[0] == 0 { // the index, with two numbers for each block
		blocks, n := binary.Uvarint(head[1:])
		g.next, g.indexItems = g.index, 2*blocks
		return 1 + int64(max(n, 0))
	}
	fields := head[:4*int(head[0])]
	at := bytes.LastIndex(fields, []byte(lzma2)) // it is the last filter, and only zeros follow
	if at >= 0 {
		window, _ := lzma.DecodeDictCap(head[at+len(lzma2)])
		g.refused.Store(window > maxWindow)
	}
	g.next = g.chunk
	return int64(len(fields)) + 4
}

// chunk is a piece of LZMA2, whose first byte tells its form.
func (g *xzGuard) chunk(head []byte) int64 {
	size := func(at int) int64 { return int64(binary.BigEndian.Uint16(head[at:])) + 1 }
	switch control := head[0]; {
	case control == 0: // the end of the block
		g.next = g.block
		return g.aligned(1) + g.checkSize
	case control <= 2: // not compressed
		return 3 + size(1)
	case control >= 0xc0: // with new properties
		return 6 + size(3)
	case control >= 0x80:
		return 5 + size(3)
	}
	return xzRest
}

func (g *xzGuard) index(head []byte) int64 {
	if g.indexItems == 0 {
		g.next = g.stream
		return g.aligned(0) + xzIndexCRC + xzStreamHeader
	}
	g.indexItems--
	_, n := binary.Uvarint(head)
	return int64(max(n, 1))
}
