package timeline

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// FactKind is what a fact says about a revision.
type FactKind int

// The kinds of facts. Checksums of single records are short, so that a reader of the store cannot confirm a
// guessed value with them.
const (
	FactSampled FactKind = iota + 1 // 8 bits of the checksum of its first record: too few to confirm a history
	FactRecord                      // 16 bits of that checksum
	FactEvents                      // 64 bits of the SHA-256 of all its records
	FactSpan                        // the sum of the FactRecord facts of the revisions up to it
	FactKeys                        // the number of keys that exist
	FactHash                        // etcd's HashKV
	// FactEmpty says that history is compacted at exactly this revision, which has no record. That is the state
	// of every cluster after a restore with a revision bump.
	FactEmpty
)

// missingRecord is the value for a record that must exist and does not.
const missingRecord = math.MaxUint64

// FactSubject is the question that a fact answers. Only facts of one subject are compared.
type FactSubject struct {
	Kind     FactKind
	Revision object.Revision
	// Since is the compaction that a FactHash depends on, or the first revision of a FactSpan.
	Since object.Revision
}

// A Fact holds for every copy of one history.
type Fact struct {
	FactSubject
	Value uint64
}

// Of returns the fact of this kind about a revision.
func (k FactKind) Of(rev object.Revision, value uint64) Fact {
	switch k {
	case FactSampled:
		value &= math.MaxUint8
	case FactRecord:
		value &= math.MaxUint16
	default:
	}
	return Fact{FactSubject{Kind: k, Revision: rev}, value}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// RecordFact returns the fact about the first record of a revision.
func RecordFact(r revision.Record) Fact {
	sum := crc32.Update(crc32.Checksum(r.AppendKey(nil), castagnoli), castagnoli, r.Value)
	return FactRecord.Of(r.Revision, uint64(sum))
}

// EventsFact returns the fact about a revision whose hash a recorder has noted in its mark.
func EventsFact(rev object.Revision, sum object.SHA256) Fact {
	return FactEvents.Of(rev, binary.BigEndian.Uint64(sum[:]))
}

// HashFact returns the fact about etcd's hash of a revision.
func HashFact(rev, compact object.Revision, hash uint32) Fact {
	return Fact{FactSubject{FactHash, rev, compact}, uint64(hash)}
}

// SpanMax is how many revisions a FactSpan covers. A job that runs again after a rollback may well repeat its
// last change, but hardly all before it.
const SpanMax = 32

// SpanFact returns the fact about the last revisions of a range; false unless record has them all.
func SpanFact(first, last object.Revision, record func(object.Revision) Fact) (Fact, bool) {
	span := spanFact(first, last, 0)
	for rev := span.Since; rev <= last; rev++ {
		r := record(rev)
		if r.Revision != rev {
			return Fact{}, false
		}
		span.Value = (span.Value + r.Value) & math.MaxUint16
	}
	return span, true
}

func spanFact(first, last object.Revision, sum uint16) Fact {
	return Fact{FactSubject{FactSpan, last, max(first, last-SpanMax+1)}, uint64(sum)}
}

// Newest returns the fact of the highest revision up to a limit among some kinds; false if there is none.
func (p Past) Newest(limit object.Revision, kinds ...FactKind) (newest Fact, ok bool) {
	for _, f := range p.Facts {
		if f.Revision <= limit && f.Revision > newest.Revision && slices.Contains(kinds, f.Kind) {
			newest, ok = f, true
		}
	}
	return newest, ok
}
