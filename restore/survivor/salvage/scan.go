package salvage

import (
	"context"
	"fmt"
	"math"

	"etcd-steward/backup/revision"
)

// An origin is how well a record is vouched for; the higher, the better.
type origin uint8

const (
	loosePage origin = iota
	otherTree
	olderSnapshot
	mainTree
)

// A record is one copy of a change, as the key bucket has it.
type record struct {
	value     []byte // a marshalled KeyValue, in the mapped file
	revision  int64
	sub       int32
	key       int32 // its index in the table of keys
	origin    origin
	tombstone bool
	// compacted means that etcd had removed it: its key was written again, or deleted.
	compacted bool
	// disputed means that another copy differs, and nothing shows which of them is torn.
	disputed bool
}

func (r *record) place() place { return place{r.revision, int64(r.sub)} }

// keyValue cannot fail: only records that parse are kept.
func (r *record) keyValue() revision.KeyValue {
	kv, _ := revision.ParseKeyValue(r.value)
	return kv
}

// mostRevision leaves room for a revision bump. No etcd has come near it.
const mostRevision = 1 << 60

// mostRecords bounds the memory to about 3 GB. A database of 8 GB has as many if its values have 400 bytes.
const mostRecords = 20_000_000

var errTooMany = fmt.Errorf("its pages have more than %d records", mostRecords)

func parsePlace(key []byte) (p place, tombstone, ok bool) {
	r, err := revision.ParseRecord(key, nil)
	return place{int64(r.Revision), r.Sub}, r.Tombstone,
		err == nil && r.Revision < mostRevision && r.Sub < math.MaxInt32
}

// parseRecord also accepts the empty record of etcdutl's --bump-revision.
func parseRecord(key, value []byte) (r record, ok bool) {
	at, tombstone, ok := parsePlace(key)
	if !ok {
		return r, false
	}
	kv, err := revision.ParseKeyValue(value)
	ok = len(value) == 0 || err == nil && len(kv.Key) > 0 && (tombstone || kv.ModRevision == at.revision)
	return record{value: value, revision: at.revision, sub: int32(at.sub), tombstone: tombstone}, ok
}

// A leaf had no other records between its first and its last when it was written.
type leaf struct {
	span
	from, to int // its records
	whole    bool
}

// A scan has all that the pages of a file hold, whether they are in use or free.
type scan struct {
	file     pageFile
	records  []record
	leaves   map[uint64]*leaf
	branches map[uint64]*branch
	catalogs []catalog
	// inline has the leaves that no page ID names.
	inline []*leaf
}

func scanFile(ctx context.Context, data []byte) (*scan, error) {
	s := &scan{file: newPageFile(data), leaves: map[uint64]*leaf{}, branches: map[uint64]*branch{}}
	s.records = make([]record, 0, min(s.file.countElements(), mostRecords))
	for id := range s.file.count() {
		s.addPage(id)
		if len(s.records) > mostRecords {
			return nil, errTooMany
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	s.dateCatalogs()
	return s, nil
}

// scanCatalogs finds only the buckets.
func scanCatalogs(ctx context.Context, data []byte) (*scan, error) {
	s := &scan{file: newPageFile(data)}
	for id := range s.file.count() {
		elements, _ := s.file.page(id).elements()
		if len(elements) > 0 && elements[0].isBucket {
			s.addCatalog(elements)
		}
	}
	s.dateCatalogs()
	return s, ctx.Err()
}

func (s *scan) addPage(id uint64) {
	p := s.file.page(id)
	elements, whole := p.elements()
	switch {
	case len(elements) == 0:
	case p.is(branchFlag):
		b := parseBranch(elements)
		if b != nil && whole {
			s.branches[id] = b
		}
	case elements[0].isBucket:
		s.addCatalog(elements)
	default:
		l := s.addLeaf(elements, whole)
		if l != nil {
			s.leaves[id] = l
		}
	}
}

// addLeaf adds the records before the first that is torn. It returns nil if there are none.
func (s *scan) addLeaf(elements []element, whole bool) *leaf {
	l := &leaf{from: len(s.records)}
	for _, e := range elements {
		r, ok := parseRecord(e.key, e.value)
		if !ok || r.place().before(l.end) {
			break
		}
		s.records, l.end = append(s.records, r), r.place().next()
	}
	l.to = len(s.records)
	if l.to == l.from {
		return nil
	}
	l.first, l.whole = s.records[l.from].place(), whole && l.to-l.from == len(elements)
	return l
}
