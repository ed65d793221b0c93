package changelog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// An Outline is a segment without its values, and with only the first and the last of its time marks.
type Outline struct {
	first, last object.Revision
	size        int64
	sum         []byte
	marks       []TimeMark
	events      []outlineEvent
	lives       []life
}

// A life is a run of changes of one key, in which each put has the next version.
type life struct {
	key              []byte
	created, version int64
}

// An event has a life's number with the bits of its kind, and counts the earlier puts of that life.
type outlineEvent struct{ code, puts uint32 }

func (e outlineEvent) life() uint32 { return e.code >> lifeShift }

// An index has outlines by the IDs of their segments.
type index struct {
	outlines map[object.SnapshotID]*Outline
	lives    []life
	memory   int
}

// parseIndex reads the content of an index. The result refers to the content.
func parseIndex(content []byte) (*index, error) {
	rest, known := bytes.CutPrefix(content, []byte(indexMagic))
	if !known {
		return nil, fmt.Errorf("%w: the index does not begin with %q", ErrNewerFormat, indexMagic)
	}
	x, in := &index{outlines: map[object.SnapshotID]*Outline{}, memory: len(content)}, indexFields{rest: rest}
	var puts []uint32 // by life
	for in.more() {
		o := &Outline{first: object.Revision(in.number()), last: object.Revision(in.number())}
		o.size = in.number()
		x.outlines[object.SnapshotID(in.bytes())] = o
		o.sum = in.bytes()
		for n := in.number(); n > 0 && in.more(); n-- {
			o.marks = keepEnds(o.marks, TimeMark{
				Revision: object.Revision(in.number()), Time: time.Unix(0, in.number()).UTC(),
			})
		}
		lives := indexFields{rest: in.bytes()}
		for lives.more() && len(x.lives) < indexMaxBytes/8 {
			x.lives = append(x.lives, life{lives.bytes(), lives.number(), lives.number()})
			puts = append(puts, 0)
		}
		isWhole := o.parseEvents(indexFields{rest: in.bytes()}, puts)
		in.bad = in.bad || lives.bad || lives.more() || !isWhole || len(x.outlines) > indexMaxSegments
		x.memory += 8 * cap(o.events)
	}
	if in.bad {
		return nil, fmt.Errorf("%w: the index is malformed", ErrDamaged)
	}
	for _, o := range x.outlines {
		o.lives = x.lives
	}
	x.memory += 40 * len(x.lives)
	return x, nil
}

// parseEvents reports whether the events have each revision of the segment.
func (o *Outline) parseEvents(in indexFields, puts []uint32) bool {
	at := o.first - 1
	o.events = make([]outlineEvent, 0, len(in.rest)/2)
	for in.more() {
		code := uint64(in.number())
		if code&bitSameRevision == 0 {
			at++
		}
		if code>>lifeShift >= uint64(len(puts)) || at < o.first {
			return false
		}
		o.events = append(o.events, outlineEvent{uint32(code), puts[code>>lifeShift]})
		if code&bitDeleted == 0 {
			puts[code>>lifeShift]++
		}
	}
	return !in.bad && at == o.last
}

// indexFields reads numbers and strings of bytes. After the first malformed one, all are zero.
type indexFields struct {
	rest []byte
	bad  bool
}

func (f *indexFields) more() bool { return len(f.rest) > 0 && !f.bad }

func (f *indexFields) number() int64 {
	v, n := binary.Uvarint(f.rest)
	if f.bad = f.bad || n <= 0; f.bad {
		return 0
	}
	f.rest = f.rest[n:]
	return int64(v)
}

func (f *indexFields) bytes() (b []byte) {
	n := uint64(f.number())
	if f.bad = f.bad || n > uint64(len(f.rest)); !f.bad {
		b, f.rest = f.rest[:n], f.rest[n:]
	}
	return b
}

// Replay visits the events, and then the time marks. A record is valid during the call.
func (o *Outline) Replay(visit func(*Record) error) error {
	r := Record{Kind: KindEvent, Event: revision.Record{Revision: o.first - 1}}
	for _, e := range o.events {
		l, ev := o.lives[e.life()], &r.Event
		if ev.Sub++; e.code&bitSameRevision == 0 {
			ev.Revision, ev.Sub = ev.Revision+1, 0
		}
		ev.Value = revision.AppendTombstone(ev.Value[:0], l.key)
		if ev.Tombstone = e.code&bitDeleted != 0; !ev.Tombstone { // the next fields of a KeyValue
			for i, n := range [...]int64{l.created, int64(ev.Revision), l.version + int64(e.puts)} {
				ev.Value = protowire.AppendTag(ev.Value, protowire.Number(2+i), protowire.VarintType)
				ev.Value = appendNumbers(ev.Value, n)
			}
		}
		if err := visit(&r); err != nil {
			return err
		}
	}
	for _, m := range o.marks {
		if err := visit(&Record{Kind: KindTime, Time: m}); err != nil {
			return err
		}
	}
	return nil
}

var digestSeed = maphash.MakeSeed()

// A OutlineDigest is a hash of those parts of a segment that an outline has. The zero value is ready for use.
type OutlineDigest struct {
	events uint64
	marks  []TimeMark
}

// Add adds the next record.
func (d *OutlineDigest) Add(r *Record) error {
	if r.Kind == KindTime {
		d.marks = keepEnds(d.marks, r.Time)
	}
	if r.Kind != KindEvent {
		return nil
	}
	kv, err := revision.ParseKeyValue(r.Event.Value)
	d.events = maphash.Comparable(digestSeed, [...]uint64{
		d.events, maphash.Bytes(digestSeed, kv.Key), uint64(r.Event.Revision),
		uint64(kv.CreateRevision), uint64(kv.Version), // both are 0 for a deletion
	})
	return err
}

// Sum returns the hash, which is valid within this process.
func (d *OutlineDigest) Sum() uint64 {
	sum := d.events
	for _, m := range d.marks {
		sum = maphash.Comparable(digestSeed, [...]uint64{sum, uint64(m.Revision), uint64(m.Time.UnixNano())})
	}
	return sum
}
