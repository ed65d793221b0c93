package changelog

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"time"

	"filippo.io/age"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/store"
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

// An outlineEvent has a life's number with the bits of its kind, and counts the earlier puts of that life.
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

// An OutlineDigest is a hash of those parts of a segment that an outline has. The zero value is ready for
// use.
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

const (
	indexMagic = "etcd-steward/index/1\n"

	// An index is due after an hour, or as many segments as an hour has by default. Fewer than
	// indexMinSegments are not worth one.
	indexPeriod      = time.Hour
	indexMaxSegments = 360
	indexMinSegments = 16
	// An index is also due when it takes indexDueBytes of memory. A segment that would take it beyond
	// indexMaxBytes is left out.
	indexDueBytes = 8 << 20
	indexMaxBytes = 12 << 20
	// keyOverhead is the memory of a key in the IndexBuilder's map, beside its bytes.
	keyOverhead = 80
)

// The low bits of an event. The others have the number of its life.
const (
	bitDeleted = 1 << iota
	bitSameRevision
	lifeShift = iota
)

// An IndexBuilder makes indexes of segments while those are written. The zero value is ready for use.
type IndexBuilder struct {
	name     object.Segment
	began    time.Time
	segments int
	content  []byte
	current  map[string]*openLife // by key
	lives    uint64
	keyBytes int

	// These are of the segment that is being added.
	newLives, events []byte
	marks            []TimeMark
	incomplete       bool
}

// An openLife is what the next put of a key is expected to continue.
type openLife struct {
	number           uint64
	created, version int64
}

// A BuiltIndex index is ready for Store.
type BuiltIndex struct {
	Name    object.Segment
	content []byte
}

// Begin announces a segment of a timeline. It returns the earlier index if the segment cannot join that.
func (b *IndexBuilder) Begin(t object.Timeline) *BuiltIndex {
	if unfinished := len(b.events)+len(b.marks) > 0; unfinished || t != b.name.Timeline {
		defer func() { b.name.Timeline = t }()
		return b.Close()
	}
	return nil
}

// Add adds the next record of the segment.
func (b *IndexBuilder) Add(r *Record) {
	if r.Kind == KindTime {
		b.marks = keepEnds(b.marks, r.Time)
	}
	if r.Kind != KindEvent || b.incomplete {
		return
	}
	kv, err := revision.ParseKeyValue(r.Event.Value)
	if b.incomplete = err != nil || b.size()+2*len(kv.Key) > indexMaxBytes; b.incomplete {
		return
	}
	event := b.lifeOf(kv, r.Event.Tombstone) << lifeShift
	if r.Event.Tombstone {
		event |= bitDeleted
	}
	if r.Event.Sub > 0 {
		event |= bitSameRevision
	}
	b.events = binary.AppendUvarint(b.events, event)
}

// keepEnds adds a mark to a list that keeps only the first and the last one.
func keepEnds(marks []TimeMark, m TimeMark) []TimeMark {
	return append(marks[:min(len(marks), 1)], m)
}

// lifeOf returns the number of the life that an event continues or begins.
func (b *IndexBuilder) lifeOf(kv revision.KeyValue, deleted bool) uint64 {
	l, known := b.current[string(kv.Key)]
	if !known {
		if b.current == nil {
			b.current = map[string]*openLife{}
		}
		l = &openLife{}
		b.current[string(kv.Key)], b.keyBytes = l, b.keyBytes+len(kv.Key)+keyOverhead
	}
	if !known || !deleted && (l.created != kv.CreateRevision || l.version != kv.Version) {
		*l, b.lives = openLife{b.lives, kv.CreateRevision, kv.Version}, b.lives+1
		b.newLives = appendNumbers(appendBytes(b.newLives, kv.Key), kv.CreateRevision, kv.Version)
	}
	if !deleted {
		l.version++
	}
	return l.number
}

func (b *IndexBuilder) size() int {
	return len(b.content) + b.keyBytes + len(b.newLives) + len(b.events)
}

// End completes a segment whose stored bytes have a hash. It returns the index if that is due.
func (b *IndexBuilder) End(s object.Segment, sum [sha256.Size]byte) *BuiltIndex {
	if b.incomplete {
		return b.Close()
	}
	if b.segments == 0 {
		b.name, b.began, b.content = s, s.ID.Time(), []byte(indexMagic)
	}
	b.segments++
	b.name.First, b.name.Last, b.name.ID = min(b.name.First, s.First), max(b.name.Last, s.Last), s.ID
	c := appendNumbers(b.content, int64(s.First), int64(s.Last), s.Size)
	c = appendNumbers(appendBytes(appendBytes(c, []byte(s.ID)), sum[:]), int64(len(b.marks)))
	for _, m := range b.marks {
		c = appendNumbers(c, int64(m.Revision), m.Time.UnixNano())
	}
	b.content = appendBytes(appendBytes(c, b.newLives), b.events)
	b.newLives, b.events, b.marks = b.newLives[:0], b.events[:0], b.marks[:0]
	isOld := b.segments >= indexMinSegments && s.ID.Time().Sub(b.began) >= indexPeriod
	if isOld || b.segments == indexMaxSegments || b.size() >= indexDueBytes {
		return b.Close()
	}
	return nil
}

// Close returns the index of the completed segments, or nil if those are too few. The builder is then empty.
func (b *IndexBuilder) Close() *BuiltIndex {
	defer func() { *b = IndexBuilder{} }()
	if b.segments < indexMinSegments {
		return nil
	}
	b.name.Key, b.name.Proof = object.IndexKey(b.name), ""
	return &BuiltIndex{b.name, b.content}
}

func appendNumbers(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

func appendBytes(dst, b []byte) []byte { return append(appendNumbers(dst, int64(len(b))), b...) }

// Store encrypts the index to the recipients of its segments, signs it and stores it.
func (x *BuiltIndex) Store(ctx context.Context, r *repo.Repo, to []age.Recipient) error {
	var sealed bytes.Buffer
	w, err := NewSealWriter(&sealed, to)
	if err == nil {
		_, err = w.Write(x.content)
		err = errors.Join(err, w.Close())
	}
	if err != nil {
		return fmt.Errorf("seal index %s: %w", x.Name.Key, err)
	}
	data := sealed.Bytes()
	return r.PutSegment(ctx, x.Name,
		store.Source{Reader: bytes.NewReader(data), Size: int64(len(data)), SHA256: sha256.Sum256(data)})
}
