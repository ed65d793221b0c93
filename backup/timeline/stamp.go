package timeline

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/oklog/ulid/v2"

	"etcd-steward/backup/repo/object"
)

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

// NewSegmentID returns the ID for a segment with a FactSpan and a last FactRecord. A negative number of keys is
// unknown. Two segments have one ID only if they end alike in the same millisecond.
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
