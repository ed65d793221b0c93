package changelog

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"iter"
	"slices"
	"strings"
)

// Decoder reads one segment's content, one record at a time. Nothing is proven before the end record: if you
// apply records earlier, be ready to discard the result.
type Decoder struct {
	in     content
	header Header
	order  order
	rec    Record
	err    error
}

// NewDecoder reads the magic line and the header from r, a segment's content (see NewUnsealReader). Every
// error that is not r's own is ErrDamaged or ErrNewerFormat. It reads buffer bytes at a time.
func NewDecoder(r io.Reader, buffer int) (*Decoder, error) {
	d := &Decoder{in: newContent(r, sha256.New(), buffer)}
	if err := d.readHeader(); err != nil {
		return nil, fmt.Errorf("read segment: %w", err)
	}
	return d, nil
}

// Header returns the segment's header.
func (d *Decoder) Header() Header { return d.header }

// Next returns the next record, valid until the next call. It returns io.EOF after the last record, and only
// if the counts, the order and the hash of everything before agree.
func (d *Decoder) Next() (*Record, error) {
	if d.err != nil {
		return nil, d.err
	}
	d.err = d.readRecord()
	if d.err != nil && !errors.Is(d.err, io.EOF) {
		d.err = fmt.Errorf("read segment %d-%d: %w", d.header.First, d.header.Last, d.err)
	}
	if d.err != nil {
		return nil, d.err
	}
	return &d.rec, nil
}

func (d *Decoder) readHeader() error {
	line, err := d.in.takeBytes(len(magic))
	if err != nil {
		return err
	}
	if string(line) != magic {
		if v, ok := bytes.CutPrefix(line, []byte(magicStem)); ok && v[0] >= '1' && v[0] <= '9' {
			return fmt.Errorf("%w (%q; it reads %q): upgrade steward", ErrNewerFormat, bytes.TrimSpace(line),
				strings.TrimSpace(magic))
		}
		return damaged("it does not begin with %q", magic)
	}
	k, body, err := d.in.frame()
	if err != nil {
		return err
	}
	if k != kindHeader {
		return damaged("its first record is a %q", k)
	}
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&d.header); err != nil {
		return damaged("header: %v", err)
	}
	if _, err := dec.Token(); err != io.EOF {
		return damaged("header: more than one document")
	}
	if err := d.header.validate(); err != nil {
		return damaged("%v", err)
	}
	d.order = newOrder(d.header)
	return nil
}

func (d *Decoder) readRecord() error {
	k, body, err := d.in.frame()
	if err != nil {
		return err
	}
	if k == kindEnd {
		return d.readEnd(body)
	}
	if err = d.rec.decode(k, body); err == nil {
		err = d.order.checkRecord(&d.rec)
	}
	if err != nil {
		return damaged("%v", err)
	}
	return nil
}

func (d *Decoder) readEnd(body []byte) error {
	if len(body) != endLen {
		return damaged("an end record of %d bytes", len(body))
	}
	if err := d.order.checkEnd(); err != nil {
		return damaged("%v", err)
	}
	if n := binary.BigEndian.Uint64(body); n != uint64(d.order.events) {
		return damaged("%d events, its end record says %d", d.order.events, n)
	}
	if subtle.ConstantTimeCompare(d.in.before[:], body[8:]) != 1 {
		return damaged("its content does not match the hash in its end record")
	}
	return d.in.readEOF()
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// Records reads what Record.Append wrote: records without a segment around them. Each is valid until the next
// one. The iteration ends after an error.
func Records(r io.Reader) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		c, rec := newContent(r, nil, readSize), Record{}
		for {
			if _, err := c.r.Peek(1); err == io.EOF { //nolint:errorlint // io.Reader's contract is this value
				return
			}
			k, body, err := c.frame()
			if err == nil {
				err = rec.decode(k, body)
			}
			if !yield(&rec, err) || err != nil {
				return
			}
		}
	}
}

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
