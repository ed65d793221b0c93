package changelog

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
)

// magic begins the content of every segment; the number after the last slash is the format's version.
const (
	magicStem = "etcd-steward/changes/"
	magic     = magicStem + "1\n"
)

// endLen is the length of the end record's body: the number of events, and the hash of all content before it.
const endLen = 8 + sha256.Size

// Encoder writes one segment's content, usually into a SealWriter. It checks records as strictly as a Decoder
// does. It is not safe for concurrent use, and must not be used after an error.
type Encoder struct {
	w     io.Writer
	sum   hash.Hash
	order order
	buf   []byte
	err   error
}

// NewEncoder writes the magic line and the header, which says beforehand what the segment will hold. Close
// checks that it does.
func NewEncoder(w io.Writer, h Header) (*Encoder, error) {
	if err := h.validate(); err != nil {
		return nil, err
	}
	body, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("encode header: %w", err)
	}
	e := &Encoder{w: w, sum: sha256.New(), order: newOrder(h)}
	return e, e.write(appendFrame([]byte(magic), kindHeader, body))
}

// Add writes one record. Events come in the order of their revisions, without a hole.
func (e *Encoder) Add(r *Record) error {
	if e.err != nil {
		return e.err
	}
	err := e.order.checkRecord(r)
	if n := len(r.Leases.Leases); err == nil && r.Kind == KindLeases && n > MaxLeases {
		err = fmt.Errorf("%d leases in one record", n)
	}
	if err != nil {
		return e.setError(err)
	}
	b := r.Append(e.buf[:0])
	if limit := r.Kind.limit(); uint64(len(b)) > limit {
		return e.setError(fmt.Errorf("%q record of %d bytes, more than %d", r.Kind, len(b), limit))
	}
	return e.write(b)
}

// limit returns the length of the longest record of the kind.
func (k Kind) limit() uint64 {
	if k == KindEvent {
		return MaxEvent
	}
	return maxOther
}

// Close checks that the segment holds what its header says and writes the end record. It does not close the
// writer below.
func (e *Encoder) Close() error {
	if e.err != nil {
		return e.err
	}
	if err := e.order.checkEnd(); err != nil {
		return e.setError(err)
	}
	body := e.sum.Sum(binary.BigEndian.AppendUint64(nil, uint64(e.order.events)))
	if err := e.write(appendFrame(e.buf[:0], kindEnd, body)); err != nil {
		return err
	}
	e.err = errors.New("segment is closed")
	return nil
}

// write writes b and keeps its memory for the next record.
func (e *Encoder) write(b []byte) error {
	e.buf = b
	e.sum.Write(b)
	if _, err := e.w.Write(b); err != nil {
		return e.setError(err)
	}
	return nil
}

func (e *Encoder) setError(err error) error {
	e.err = fmt.Errorf("encode segment: %w", err)
	return e.err
}
