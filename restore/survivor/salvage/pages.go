package salvage

import "encoding/binary"

// The layout is bbolt's, as backup/dbfile describes it. That package refuses a damaged file. This one trusts
// no meta page and no reference, and reads every page that names its own position.
const (
	headerSize  = 16
	elementSize = 16
	bucketSize  = 16

	branchFlag   = 0x01
	leafFlag     = 0x02
	freelistFlag = 0x10
	bucketFlag   = 0x01 // of a leaf's element

	firstPage = 2 // after the meta pages
)

var order = binary.NativeEndian

// pageSizes are those of the processors that etcd runs on.
var pageSizes = []int{4 << 10, 16 << 10, 64 << 10}

type pageFile struct {
	data []byte
	size int
}

// newPageFile chooses the page size with which most pages name their own position.
func newPageFile(data []byte) pageFile {
	best, most := pageFile{data, pageSizes[0]}, 0
	for _, size := range pageSizes {
		f, n := pageFile{data, size}, 0
		for id := range f.count() {
			if f.begins(id) {
				n++
			}
		}
		if n > most {
			best, most = f, n
		}
	}
	return best
}

func (f pageFile) count() uint64 { return uint64(len(f.data) / f.size) }

// begins reports whether a page has a header. The others continue a long page, or were never written.
func (f pageFile) begins(id uint64) bool {
	if id < firstPage || id >= f.count() {
		return false
	}
	b := f.data[id*uint64(f.size):]
	flags := order.Uint16(b[8:])
	return order.Uint64(b) == id && (flags == branchFlag || flags == leafFlag || flags == freelistFlag)
}

// countElements returns how many the leaves claim to have, as far as they have room for them.
func (f pageFile) countElements() (n int) {
	for id := range f.count() {
		p := f.page(id)
		if p.is(leafFlag) {
			n += min(int(order.Uint16(p[10:])), len(p)/elementSize)
		}
	}
	return n
}

// page returns a page with those that continue it, up to the first that was used for something else since. It
// is nil if no page begins there.
func (f pageFile) page(id uint64) page {
	if !f.begins(id) {
		return nil
	}
	size := uint64(f.size)
	last, end := id+uint64(order.Uint32(f.data[id*size+12:])), id+1
	for end <= last && end < f.count() && !f.begins(end) {
		end++
	}
	return f.data[id*size : end*size]
}

// A page is at least as long as its header, or nil.
type page []byte

func (p page) is(flag uint16) bool { return len(p) >= headerSize && order.Uint16(p[8:]) == flag }

// An element of a branch has a child, one of a leaf a value.
type element struct {
	key, value []byte
	child      uint64
	isBucket   bool
}

// elements returns those that lie within the page, and whether that is all of them. bbolt writes one after
// the other; demanding that keeps the work linear in any file.
func (p page) elements() (all []element, whole bool) {
	isLeaf := p.is(leafFlag)
	if !isLeaf && !p.is(branchFlag) {
		return nil, false
	}
	count := uint64(order.Uint16(p[10:]))
	next := headerSize + count*elementSize
	if next > uint64(len(p)) {
		return nil, false
	}
	for i := range count {
		at := headerSize + i*elementSize
		field := func(n uint64) uint64 { return uint64(order.Uint32(p[at+4*n:])) }
		var e element
		offset, keySize, valueSize := field(0), field(1), uint64(0)
		if isLeaf {
			e.isBucket, offset, keySize, valueSize = field(0) == bucketFlag, field(1), field(2), field(3)
		} else {
			e.child = order.Uint64(p[at+8:])
		}
		middle, end := next+keySize, next+keySize+valueSize
		if at+offset != next || keySize == 0 || end > uint64(len(p)) {
			return all, false
		}
		e.key, e.value, next = p[next:middle:middle], p[middle:end:end], end
		all = append(all, e)
	}
	return all, true
}

// bucketRoot returns the first page of a bucket. A small bucket is inline: it has no ID, and its page
// follows.
func bucketRoot(value []byte) (id uint64, inline page) {
	if len(value) < bucketSize {
		return 0, nil
	}
	id = order.Uint64(value)
	if id != 0 {
		return id, nil
	}
	return 0, value[bucketSize:]
}
