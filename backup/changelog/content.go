package changelog

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"io"
	"slices"
)

// content splits a stream into framed records and hashes it.
type content struct {
	r      *bufio.Reader
	sum    hash.Hash         // nil: not hashed
	before [sha256.Size]byte // the hash of what precedes the end record
	large  []byte            // a record that is longer than r's buffer
}

// readSize is the buffer for a stream of unknown length.
const readSize = 256 << 10

func newContent(r io.Reader, sum hash.Hash, buffer int) content {
	return content{r: bufio.NewReaderSize(r, buffer), sum: sum}
}

var errTruncated = damaged("it is truncated")

// explainEnd returns why fewer bytes came than a record needs.
func explainEnd(err error) error {
	if err == io.EOF { //nolint:errorlint // io.Reader's contract is this value
		return errTruncated
	}
	return err
}

// takeBytes returns the next n bytes, valid until the next call.
func (c *content) takeBytes(n int) ([]byte, error) {
	b, err := c.large[:0], error(nil)
	if n <= c.r.Size() {
		b, err = c.r.Peek(n)
		_, _ = c.r.Discard(len(b))
	}
	for len(b) < n && err == nil {
		if len(b) == cap(b) { // it grows only as bytes come, so that a false length costs nothing
			b = slices.Grow(b, min(max(readSize, len(b)), n-len(b)))
		}
		var k int
		k, err = c.r.Read(b[len(b):min(cap(b), n)])
		b = b[:len(b)+k]
		c.large = b
	}
	if len(b) < n {
		return nil, explainEnd(err)
	}
	if c.sum != nil {
		c.sum.Write(b)
	}
	return b, nil
}

// frame returns the next record's kind and body, valid until the next call.
func (c *content) frame() (Kind, []byte, error) {
	head, err := c.r.Peek(1 + binary.MaxVarintLen32)
	if len(head) < 2 {
		return 0, nil, explainEnd(err)
	}
	k := Kind(head[0])
	size, n := binary.Uvarint(head[1:])
	switch {
	case n == 0 && err != nil:
		return 0, nil, explainEnd(err)
	case n == 0:
		return 0, nil, damaged("a record's length has no end")
	case n > 1 && head[n] == 0:
		return 0, nil, damaged("a record's length is not in its shortest form")
	case size > k.limit():
		return 0, nil, damaged("a record %q of %d bytes", k, size)
	}
	if k == kindEnd && c.sum != nil {
		c.sum.Sum(c.before[:0])
	}
	b, err := c.takeBytes(1 + n + int(size))
	if err != nil {
		return 0, nil, err
	}
	return k, b[1+n:], nil
}

// readEOF returns io.EOF if the stream ends here. Reading on also makes the reader below check its own end.
func (c *content) readEOF() error {
	if _, err := c.r.ReadByte(); err != nil {
		return err
	}
	return damaged("bytes after the end record")
}
