package changelog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// Limits of the format: writers do not exceed them, readers refuse what does.
const (
	// MaxEvent is the length of the longest event record: above etcd's largest sensible --max-request-bytes.
	MaxEvent = 64 << 20
	// MaxLeases is the number of leases in one record; more take several records.
	MaxLeases = 32768
	maxOther  = 1 << 20 // the longest record of any other kind
)

// Kind is a record's first byte.
type Kind byte

// The kinds of records.
const (
	kindHeader Kind = 'H'
	KindEvent  Kind = 'E'
	KindTime   Kind = 'T'
	KindLeases Kind = 'L'
	KindProof  Kind = 'P'
	KindAuth   Kind = 'A'
	kindEnd    Kind = 'Z'
)

// Record is one record of a segment. Kind says which field is set.
type Record struct {
	Kind   Kind
	Event  revision.Record
	Time   TimeMark
	Leases Leases
	Proof  Proof
	Auth   Auth
}

// AppendEvent appends an event's record to dst, framed as in a segment.
func AppendEvent(dst []byte, ev revision.Record) []byte {
	var buf [revision.KeyLen]byte
	key := ev.AppendKey(buf[:0])
	dst = binary.AppendUvarint(append(dst, byte(KindEvent)), uint64(1+len(key)+len(ev.Value)))
	dst = append(append(dst, byte(len(key))), key...)
	return append(dst, ev.Value...)
}

// Append appends the record to dst, framed as in a segment.
func (r *Record) Append(dst []byte) []byte {
	if r.Kind == KindEvent {
		return AppendEvent(dst, r.Event)
	}
	return appendFrame(dst, r.Kind, r.appendBody(nil))
}

// appendBody appends the record without its frame; events have none of their own.
func (r *Record) appendBody(b []byte) []byte {
	switch r.Kind {
	case KindTime:
		b = binary.AppendUvarint(b, uint64(r.Time.Revision))
		b = binary.AppendVarint(b, r.Time.Time.UnixNano())
	case KindLeases:
		l := &r.Leases
		b = binary.AppendUvarint(b, uint64(l.Revision))
		b = binary.AppendVarint(b, l.Time.UnixNano())
		complete := byte(0)
		if l.Complete {
			complete = 1
		}
		b = binary.AppendUvarint(append(b, complete), uint64(len(l.Leases)))
		for _, x := range l.Leases {
			b = binary.AppendUvarint(b, uint64(x.ID))
			b = binary.AppendVarint(b, x.Granted)
			b = binary.AppendVarint(b, x.Remaining)
		}
	case KindProof:
		p := &r.Proof
		b = binary.AppendUvarint(b, uint64(p.Revision))
		b = binary.AppendUvarint(b, uint64(p.CompactRevision))
		b = binary.BigEndian.AppendUint32(b, p.Hash)
		b = binary.BigEndian.AppendUint64(b, p.MemberID)
		b = binary.AppendVarint(b, p.Time.UnixNano())
	case KindAuth:
		b = binary.AppendUvarint(b, uint64(r.Auth.Revision))
		b = binary.AppendUvarint(b, r.Auth.Auth)
	}
	return b
}

func appendFrame(dst []byte, k Kind, body []byte) []byte {
	return append(binary.AppendUvarint(append(dst, byte(k)), uint64(len(body))), body...)
}

// decode reads a record's body. An event refers to it.
func (r *Record) decode(k Kind, body []byte) (err error) {
	r.Kind = k
	f := fields{b: body}
	switch k {
	case KindEvent:
		if len(body) == 0 || len(body) < 1+int(body[0]) {
			return errors.New("event without a revision key")
		}
		keyEnd := 1 + int(body[0])
		r.Event, err = revision.ParseRecord(body[1:keyEnd], body[keyEnd:])
		return err
	case KindTime:
		r.Time = TimeMark{Revision: f.revision(), Time: f.time()}
	case KindLeases:
		l := &r.Leases
		l.Revision, l.Time, l.Complete, l.Leases = f.revision(), f.time(), f.fixed(1) != 0, l.Leases[:0]
		n := f.uvarint()
		if n > MaxLeases {
			return fmt.Errorf("%d leases in one record", n)
		}
		for ; n > 0 && !f.bad; n-- {
			l.Leases = append(l.Leases, Lease{
				ID: int64(f.uvarint()), Granted: f.varint(),
				Remaining: f.varint(),
			})
		}
	case KindProof:
		r.Proof = Proof{
			Revision: f.revision(), CompactRevision: f.revision(), Hash: uint32(f.fixed(4)),
			MemberID: f.fixed(8), Time: f.time(),
		}
	case KindAuth:
		r.Auth = Auth{Revision: f.revision(), Auth: f.uvarint()}
	default:
		return fmt.Errorf("unknown kind of record %q", k)
	}
	if f.bad || len(f.b) > 0 {
		return errors.New("a record does not end with its last field")
	}
	return nil
}

// fields reads a record's fields. After the first malformed one, all are zero.
type fields struct {
	b   []byte
	bad bool
}

func (f *fields) uvarint() uint64 {
	v, n := binary.Uvarint(f.b)
	return takeField(f, v, n)
}

func (f *fields) varint() int64 {
	v, n := binary.Varint(f.b)
	return takeField(f, v, n)
}

func takeField[T any](f *fields, v T, n int) (zero T) {
	if n <= 0 || f.bad {
		f.bad = true
		return zero
	}
	f.b = f.b[n:]
	return v
}

func (f *fields) revision() object.Revision {
	v := object.Revision(f.uvarint())
	f.bad = f.bad || v < 0
	return v
}

func (f *fields) time() time.Time { return time.Unix(0, f.varint()).UTC() }

func (f *fields) fixed(n int) (v uint64) {
	if f.bad || len(f.b) < n {
		f.bad = true
		return 0
	}
	for _, x := range f.b[:n] {
		v = v<<8 | uint64(x)
	}
	f.b = f.b[n:]
	return v
}

// ErrDamaged is returned for a segment that is not what a recorder wrote.
var ErrDamaged = errors.New("segment is damaged")

// ErrNewerFormat is returned for a segment of a newer format, about which nothing may be concluded.
var ErrNewerFormat = object.Refusal(object.ErrNewerFormat)

// TimeMark says that Revision was the newest that the recorder had seen at Time, by its clock. Revision is
// one below the segment's first if nothing had changed since the segment before.
type TimeMark struct {
	Revision object.Revision
	Time     time.Time
}

// Lease is one lease of the cluster.
type Lease struct {
	ID int64
	// Granted is the TTL in seconds, as granted.
	Granted int64
	// Remaining is how many seconds were left when the member was asked; 0 if it was not asked.
	Remaining int64
}

// Leases are the cluster's leases, as known at a revision and a time. If Complete, there were no others;
// otherwise they add to what was known before.
type Leases struct {
	Revision object.Revision
	Time     time.Time
	Complete bool
	Leases   []Lease
}

// Proof is a member's own HashKV at Revision, with the compaction revision that it used. The revision lies in
// this segment or in an earlier one.
type Proof struct {
	Revision        object.Revision
	CompactRevision object.Revision
	Hash            uint32
	MemberID        uint64
	Time            time.Time
}

// Auth is an auth revision, seen when the key space was at Revision. The log does not hold what changed with
// it; the next full snapshot does.
type Auth struct {
	Revision object.Revision
	Auth     uint64
}

// order checks that a segment's records are whole and in order. The encoder and the decoder apply it alike.
type order struct {
	header Header
	at     object.Revision // of the last event; First-1 before the first
	sub    int64
	events int64
}

func newOrder(h Header) order { return order{header: h, at: h.First - 1, sub: -1} }

// checkRecord checks the next record.
func (o *order) checkRecord(r *Record) error {
	switch r.Kind {
	case KindEvent:
		return o.checkEvent(&r.Event)
	case KindTime:
		if r.Time.Revision != o.at {
			return fmt.Errorf("time mark for revision %d after an event of %d", r.Time.Revision, o.at)
		}
	case KindProof:
		if p := r.Proof; p.Revision > o.at || p.CompactRevision > p.Revision || p.Revision < 1 ||
			p.CompactRevision < 0 {
			return fmt.Errorf("proof for revision %d compacted at %d, after an event of %d", p.Revision,
				p.CompactRevision, o.at)
		}
	}
	return nil
}

func (o *order) checkEvent(ev *revision.Record) error {
	main, sub := ev.Revision, ev.Sub
	if (main != o.at || sub != o.sub+1 || o.events == 0) && (main != o.at+1 || sub != 0) {
		return fmt.Errorf("event %d/%d after %d/%d", main, sub, o.at, o.sub)
	}
	kv, err := revision.ParseKeyValue(ev.Value)
	switch {
	case err != nil:
		return fmt.Errorf("event %d/%d: %w", main, sub, err)
	case len(kv.Key) == 0:
		return fmt.Errorf("event %d/%d: no key", main, sub)
	case ev.Tombstone && len(ev.Value) != revision.TombstoneLen(kv.Key):
		return fmt.Errorf("event %d/%d: a tombstone that holds more than a key", main, sub)
	case !ev.Tombstone && (kv.ModRevision != int64(main) || kv.CreateRevision < 1 ||
		kv.CreateRevision > int64(main) || kv.Version < 1):
		return fmt.Errorf("event %d/%d: its record has revision %d, created at %d, version %d", main, sub,
			kv.ModRevision, kv.CreateRevision, kv.Version)
	}
	o.at, o.sub = main, sub
	o.events++
	if main > o.header.Last || o.events > o.header.Events {
		return fmt.Errorf("event %d/%d: beyond the end in the header", main, sub)
	}
	return nil
}

// checkEnd checks that everything came that the header announces.
func (o *order) checkEnd() error {
	if o.at != o.header.Last || o.events != o.header.Events {
		return fmt.Errorf("it ends at revision %d with %d events, its header says %d and %d", o.at, o.events,
			o.header.Last, o.header.Events)
	}
	return nil
}
