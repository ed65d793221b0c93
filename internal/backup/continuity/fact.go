package continuity

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// Kind is what a fact says about a revision.
type Kind int

// The kinds of facts. Checksums of single records are short, so that a reader of the store cannot confirm a
// guessed value with them.
const (
	Sampled Kind = iota + 1 // 8 bits of the checksum of its first record: too few to confirm a history
	Record                  // 16 bits of that checksum
	Events                  // 64 bits of the SHA-256 of all its records
	Span                    // the sum of the Record facts of the revisions up to it
	Keys                    // the number of keys that exist
	Hash                    // etcd's HashKV
	// Empty says that history is compacted at exactly this revision, which has no record. That is the state
	// of every cluster after a restore with a revision bump.
	Empty
)

// missing is the value for a record that must exist and does not.
const missing = math.MaxUint64

// Subject is the question that a fact answers. Only facts of one subject are compared.
type Subject struct {
	Kind     Kind
	Revision object.Revision
	// Since is the compaction that a Hash depends on, or the first revision of a Span.
	Since object.Revision
}

// A Fact holds for every copy of one history.
type Fact struct {
	Subject
	Value uint64
}

// Of returns the fact of this kind about a revision.
func (k Kind) Of(rev object.Revision, value uint64) Fact {
	switch k {
	case Sampled:
		value &= math.MaxUint8
	case Record:
		value &= math.MaxUint16
	default:
	}
	return Fact{Subject{Kind: k, Revision: rev}, value}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// RecordOf returns the fact about the first record of a revision.
func RecordOf(r revision.Record) Fact {
	sum := crc32.Update(crc32.Checksum(r.AppendKey(nil), castagnoli), castagnoli, r.Value)
	return Record.Of(r.Revision, uint64(sum))
}

// EventsOf returns the fact about a revision whose hash a recorder has noted in its mark.
func EventsOf(rev object.Revision, sum object.SHA256) Fact {
	return Events.Of(rev, binary.BigEndian.Uint64(sum[:]))
}

// HashOf returns the fact about etcd's hash of a revision.
func HashOf(rev, compact object.Revision, hash uint32) Fact {
	return Fact{Subject{Hash, rev, compact}, uint64(hash)}
}

// SpanMax is how many revisions a Span covers. A job that runs again after a rollback may well repeat its
// last change, but hardly all before it.
const SpanMax = 32

// SpanOf returns the fact about the last revisions of a range; false unless record has them all.
func SpanOf(first, last object.Revision, record func(object.Revision) Fact) (Fact, bool) {
	span := spanOf(first, last, 0)
	for rev := span.Since; rev <= last; rev++ {
		r := record(rev)
		if r.Revision != rev {
			return Fact{}, false
		}
		span.Value = (span.Value + r.Value) & math.MaxUint16
	}
	return span, true
}

func spanOf(first, last object.Revision, sum uint16) Fact {
	return Fact{Subject{Span, last, max(first, last-SpanMax+1)}, uint64(sum)}
}

// Newest returns the fact of the highest revision up to a limit among some kinds; false if there is none.
func (p Past) Newest(limit object.Revision, kinds ...Kind) (newest Fact, ok bool) {
	for _, f := range p.Facts {
		if f.Revision <= limit && f.Revision > newest.Revision && slices.Contains(kinds, f.Kind) {
			newest, ok = f, true
		}
	}
	return newest, ok
}
