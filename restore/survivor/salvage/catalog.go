package salvage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// A bucketName is one of server/v3 storage/schema.
type bucketName string

const (
	keyBucket     bucketName = "key"
	metaBucket    bucketName = "meta"
	leaseBucket   bucketName = "lease"
	alarmBucket   bucketName = "alarm"
	authBucket    bucketName = "auth"
	usersBucket   bucketName = "authUsers"
	rolesBucket   bucketName = "authRoles"
	clusterBucket bucketName = "cluster"
	membersBucket bucketName = "members"
	removedBucket bucketName = "members_removed"
)

// Keys of the buckets meta and auth.
const (
	indexKey        = "consistent_index"
	scheduledKey    = "scheduledCompactRev"
	finishedKey     = "finishedCompactRev"
	authEnabledKey  = "authEnabled"
	authRevisionKey = "authRevision"
)

// A catalog is a page that lists buckets. Every commit writes one, so free pages have several.
type catalog struct {
	buckets []element
	// index is that of the last log entry in its commit. It is 0 if the list continues on another page.
	index        uint64
	compacted    int64
	authRevision uint64
}

// mostCatalogs bounds the attempts to read a bucket. Only the newest are of use.
const mostCatalogs = 32

func (s *scan) addCatalog(elements []element) {
	c := catalog{buckets: elements}
	s.catalogs = append(s.catalogs, c)
	_, inline := bucketRoot(valueOf(elements, string(keyBucket)))
	records, whole := inline.elements()
	l := s.addLeaf(records, whole)
	if l != nil {
		s.inline = append(s.inline, l)
	}
}

// dateCatalogs puts the newest first.
func (s *scan) dateCatalogs() {
	for i := range s.catalogs {
		c := &s.catalogs[i]
		meta, auth := s.readPage(c, metaBucket), s.readPage(c, authBucket)
		c.index, c.authRevision = numberOf(meta, indexKey), numberOf(auth, authRevisionKey)
		c.compacted = compactionOf(meta)
	}
	slices.SortStableFunc(s.catalogs, func(a, b catalog) int {
		return cmp.Or(cmp.Compare(b.index, a.index), cmp.Compare(b.authRevision, a.authRevision))
	})
}

// readPage reads a bucket that always fits one page.
func (s *scan) readPage(c *catalog, name bucketName) []element {
	id, p := bucketRoot(valueOf(c.buckets, string(name)))
	if id != 0 {
		p = s.file.page(id)
	}
	elements, _ := p[:min(len(p), s.file.size)].elements()
	return elements
}

// A rootRank says how recently a commit has named a page as the root of the keys. A later commit gives a
// higher rank.
type rootRank int

const (
	notNamed      rootRank = iota // also what a map gives for a page that it lacks
	namedByOldest                 // each later catalog adds one
)

// namedRoots returns the pages that the commits since a compaction have named as the root of the keys.
func (s *scan) namedRoots(compacted int64) map[uint64]rootRank {
	named, oldest := map[uint64]rootRank{}, len(s.catalogs)-1
	for i, c := range slices.Backward(s.catalogs) {
		id, _ := bucketRoot(valueOf(c.buckets, string(keyBucket)))
		if c.compacted == compacted || c.index == 0 {
			named[id] = namedByOldest + rootRank(oldest-i)
		}
	}
	return named
}

// A version is a bucket as one commit had it.
type version struct {
	elements []element
	index    uint64 // see catalog
	// paged means that it lies on pages of its own, which can be those of an earlier commit.
	paged bool
}

// newest returns the last version of a bucket whose elements all are valid.
func (s *scan) newest(name bucketName, valid func(element) bool) (v version, found bool) {
	attempts := 0
	for _, c := range s.catalogs {
		value := valueOf(c.buckets, string(name))
		if value == nil || attempts == mostCatalogs {
			continue
		}
		attempts++
		id, p := bucketRoot(value)
		if id != 0 {
			p = s.file.page(id)
		}
		r := bucketReader{file: s.file, valid: valid}
		if r.read(p, nil, 0) {
			return version{r.elements, c.index, id != 0}, true
		}
	}
	return v, false
}

type bucketReader struct {
	file     pageFile
	valid    func(element) bool
	elements []element
}

// read demands keys in order, so it reads no page twice. first is the key that a branch has for the page.
func (r *bucketReader) read(p page, first []byte, depth int) bool {
	elements, whole := p.elements()
	if !whole || depth > mostDepth ||
		first != nil && (len(elements) == 0 || !bytes.Equal(elements[0].key, first)) {
		return false
	}
	for _, e := range elements {
		n := len(r.elements)
		switch {
		case p.is(branchFlag):
			if !r.read(r.file.page(e.child), e.key, depth+1) {
				return false
			}
		case e.isBucket, len(e.key) > mostKey, !r.valid(e),
			n > 0 && bytes.Compare(r.elements[n-1].key, e.key) >= 0:
			return false
		default:
			r.elements = append(r.elements, e)
		}
	}
	return true
}

// mostKey is bbolt's limit.
const mostKey = 32768

func valueOf(elements []element, key string) []byte {
	for _, e := range elements {
		if string(e.key) == key {
			return e.value
		}
	}
	return nil
}

func numberOf(elements []element, key string) uint64 {
	value := valueOf(elements, key)
	if len(value) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(value)
}

// compactionOf counts one that has begun, since it has removed some records.
func compactionOf(meta []element) (compacted int64) {
	for _, key := range []string{scheduledKey, finishedKey} {
		at, _, ok := parsePlace(valueOf(meta, key))
		if ok {
			compacted = max(compacted, at.revision)
		}
	}
	return compacted
}
