package salvage

import (
	"hash/maphash"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

var seed = maphash.MakeSeed()

// A putSum stands for a key and a value.
type putSum uint64

func sumOf(key, value []byte) putSum {
	return putSum(maphash.Comparable(seed, [2]uint64{maphash.Bytes(seed, key), maphash.Bytes(seed, value)}))
}

// repeated stands for the index of a put that several entries ask for.
const repeated = math.MaxUint64

// A survey is what the first reading of a log finds.
type survey struct {
	first, last uint64
	short       bool              // the database may have writes after the last entry
	puts        map[putSum]uint64 // the index of each
	// applied is the index of the database's last known commit; 0 if there is none.
	applied uint64
	// keys are all that it puts, and say whether some put keeps the old value.
	keys      map[string]bool
	settings  ApplierSurvey
	compacted int64
	// enablesAuth is the index of the last request to turn it on; 0 if one to turn it off follows.
	enablesAuth uint64
}

func newSurvey() *survey {
	return &survey{puts: map[putSum]uint64{}, keys: map[string]bool{}}
}

func (s *survey) add(index uint64, r *pb.InternalRaftRequest) {
	if s.first == 0 {
		s.first = index
	}
	s.last = index
	s.settings.Add(index, r)
	switch {
	case r.GetCompaction() != nil:
		s.compacted = r.GetCompaction().GetRevision()
	case r.GetAuthEnable() != nil:
		s.enablesAuth = index
	case r.GetAuthDisable() != nil:
		s.enablesAuth = 0
	}
	for op := range Operations(TransactionOf(r)) {
		if op.GetRequestPut() != nil {
			s.addPut(index, op.GetRequestPut())
		}
	}
}

func (s *survey) addPut(index uint64, p *pb.PutRequest) {
	key := string(p.GetKey())
	s.keys[key] = s.keys[key] || p.GetIgnoreValue()
	sum := sumOf(p.GetKey(), p.GetValue())
	if s.puts[sum] != 0 && s.puts[sum] != index {
		index = repeated
	}
	s.puts[sum] = index
}

// asks reports whether the log has a put of a record's key and value.
func (s *survey) asks(r *record) bool {
	kv := r.keyValue()
	return !r.tombstone && s.puts[sumOf(kv.Key, kv.Value)] != 0
}

// contradicts reports whether the log puts a record's key, but never with its value.
func (s *survey) contradicts(r *record) bool {
	keepsValue, found := s.keys[string(r.keyValue().Key)]
	return found && !keepsValue && !r.tombstone && !s.asks(r)
}

// An anchor says which entry of the log has made a revision.
type anchor struct {
	index    uint64
	revision int64
}

// lateAnchorsNeeded is how many pairs must show that pages are newer than the last known commit.
const lateAnchorsNeeded = 3

// anchors pairs the records with the entries that alone ask for their values. A record can also be older
// than the log, which repeats its value after the commit that has the record.
func (s *survey) anchors(records []record) []anchor {
	all, late := s.pairRecords(records, true)
	if 0 < late && late < lateAnchorsNeeded {
		all, _ = s.pairRecords(records, false)
	}
	return all
}

// pairRecords leaves a pair out where it would mean more revisions than entries. A late pair has an entry
// after the last known commit.
func (s *survey) pairRecords(records []record, withLate bool) (all []anchor, late int) {
	seen := map[uint64]bool{}
	for i := range slices.Backward(records) {
		r := &records[i]
		kv := r.keyValue()
		a := anchor{s.puts[sumOf(kv.Key, kv.Value)], r.revision}
		if r.tombstone || a.index == 0 || a.index == repeated || seen[a.index] || s.keys[string(kv.Key)] {
			continue
		}
		isLate := 0 < s.applied && s.applied < a.index
		if isLate && !withLate {
			continue
		}
		seen[a.index] = true
		if len(all) > 0 && !a.precedes(all[len(all)-1]) {
			continue
		}
		all = append(all, a)
		if isLate {
			late++
		}
	}
	slices.Reverse(all)
	return all, late
}

func (a anchor) precedes(b anchor) bool {
	return a.index < b.index && a.revision < b.revision && uint64(b.revision-a.revision) <= b.index-a.index
}
