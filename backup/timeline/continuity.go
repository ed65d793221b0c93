package timeline

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// Answer says whether two histories are one.
type Answer int

// The answers. Without evidence, it is CannotTell.
const (
	CannotTell Answer = iota
	Same
	Different
)

// Verdict is an answer with its reason, which is empty for Same.
type Verdict struct {
	Answer Answer
	Why    string
}

// Contradiction returns the reason for Different, and "" for any other answer.
func (v Verdict) Contradiction() string {
	if v.Answer != Different {
		return ""
	}
	return v.Why
}

// OtherMembers is the cause of a break under the same cluster ID, which etcds with default settings share.
const OtherMembers = "the cluster has none of the members that were backed up"

// Past is what is known of a timeline.
type Past struct {
	// Reach is its last restore point. Highest is the highest revision that it is known to have had, which
	// can lie beyond a gap in the change log.
	Reach, Highest object.Revision
	Term           uint64
	Facts          []Fact
}

// Present is what a cluster or a snapshot shows. A zero field is no evidence.
type Present struct {
	// Revision and Term must not be those of a member that lags.
	Revision object.Revision
	Term     uint64
	// Unwritten is a revision that was reached without a write that could explain it.
	Unwritten object.Revision
	// Strangers reports that none of the members of the last snapshot is left.
	Strangers bool
	// Facts answer those of the past, as far as that is still possible.
	Facts []Fact
}

// Compare is the rule. Any contradiction means Different. Same needs agreement at the last restore point
// itself, since a disk that was rolled back still agrees with everything older.
func Compare(past Past, now Present) Verdict {
	highest := max(past.Reach, past.Highest)
	switch {
	case now.Revision != 0 && now.Revision < highest:
		return different("the revision went backwards from %d to %d", highest, now.Revision)
	case now.Term != 0 && now.Term < past.Term:
		return different("the raft term went backwards from %d to %d", past.Term, now.Term)
	case past.Reach != 0 && now.Unwritten > past.Reach:
		return different("no writes lead from revision %d to %d: the revision was bumped, or records were lost",
			past.Reach, now.Unwritten)
	}
	seen := make(map[FactSubject]uint64, len(now.Facts))
	for _, f := range now.Facts {
		seen[f.FactSubject] = f.Value
	}
	related, confirmed := false, past.Reach <= 1 // every cluster is empty at revision 1
	for _, f := range past.Facts {
		value, ok := seen[f.FactSubject]
		switch {
		case ok && value != f.Value:
			return f.contradiction(value)
		case ok && f.Kind != FactKeys: // many histories have the same number of keys
			related = true
			confirmed = confirmed || f.Revision == past.Reach && f.Kind != FactSampled
		}
	}
	switch {
	case confirmed:
		return Verdict{Answer: Same}
	case now.Strangers && !related:
		return different(OtherMembers)
	}
	return Verdict{Why: fmt.Sprintf("revision %d can no longer be compared with its backup", past.Reach)}
}

func different(format string, args ...any) Verdict {
	return Verdict{Different, fmt.Sprintf(format, args...)}
}

func (f Fact) contradiction(value uint64) Verdict {
	switch {
	case f.Kind == FactKeys:
		return different("the number of keys at revision %d changed from %d to %d", f.Revision, f.Value, value)
	case f.Kind == FactHash, f.Kind == FactSpan:
		return different("the history up to revision %d is not the one that was backed up", f.Revision)
	case value == missingRecord:
		return different("revision %d was backed up, and is gone without a compaction", f.Revision)
	}
	return different("revision %d holds other events than were backed up", f.Revision)
}

// FactKind is what a fact says about a revision.
type FactKind int

// The kinds of facts. Checksums of single records are short, so that a reader of the store cannot confirm a
// guessed value with them.
const (
	// FactSampled has 8 bits of the checksum of the revision's first record: too few to confirm a history.
	FactSampled FactKind = iota + 1
	// FactRecord has 16 bits of that checksum.
	FactRecord
	// FactEvents has 64 bits of the SHA-256 of all its records.
	FactEvents
	// FactSpan is the sum of the FactRecord facts of the revisions up to it.
	FactSpan
	// FactKeys is the number of keys that exist.
	FactKeys
	// FactHash is etcd's HashKV.
	FactHash
	// FactEmpty says that history is compacted at exactly this revision, which has no record. That is the
	// state of every cluster after a restore with a revision bump.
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
	case FactEvents, FactSpan, FactKeys, FactHash, FactEmpty:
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

// A segment's ID carries the facts about its last revision, in bytes that are random in other ULIDs. So they
// are stored and signed with the segment, cost no request, and can be listed by a role that cannot read it.
// The recorder's mark would not do: after a crash it is up to a minute behind the segments.
//
// These are the offsets, after six bytes of time.
const (
	spanAt   = 6
	recordAt = 8
	keysAt   = 10
	tagAt    = 13

	uncounted = 1<<24 - 1
)

// NewSegmentID returns the ID for a segment with a FactSpan and a last FactRecord. A negative number of keys
// is unknown. Two segments have one ID only if they end alike in the same millisecond.
func NewSegmentID(now time.Time, span, last Fact, keys int64) object.SnapshotID {
	id := ulid.MustNew(ulid.Timestamp(now), nil)
	count := min(uint64(keys), uncounted)
	binary.BigEndian.PutUint16(id[spanAt:], uint16(span.Value))
	binary.BigEndian.PutUint16(id[recordAt:], uint16(last.Value))
	binary.BigEndian.PutUint32(id[keysAt:], uint32(count)<<8)
	copy(id[tagAt:], tagOf(id, last.Revision))
	return object.SnapshotID(id.String())
}

// SegmentFacts returns the facts in a segment's ID; none if the ID is random, as in earlier releases.
func SegmentFacts(s object.Segment) []Fact {
	id, err := ulid.ParseStrict(string(s.ID))
	if err != nil || !bytes.Equal(id[tagAt:], tagOf(id, s.Last)) {
		return nil
	}
	facts := []Fact{FactRecord.Of(s.Last, uint64(binary.BigEndian.Uint16(id[recordAt:])))}
	if s.First < s.Last && s.Fold == nil {
		facts = append(facts, spanFact(s.First, s.Last, binary.BigEndian.Uint16(id[spanAt:])))
	}
	keys := binary.BigEndian.Uint32(id[keysAt:]) >> 8
	if keys != uncounted {
		facts = append(facts, FactKeys.Of(s.Last, uint64(keys)))
	}
	return facts
}

func tagOf(id ulid.ULID, last object.Revision) []byte {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(id[:tagAt:tagAt], uint64(last)))
	return sum[:len(id)-tagAt]
}
