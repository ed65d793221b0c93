package dbfile

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math"
)

// The layout is bbolt's, which is the memory of its structs (internal/common/page.go, meta.go, bucket.go), in
// the byte order of the machine:
//
//	page    id u64, flags u16, count u16, overflow u32, then count elements, then their keys and values
//	branch  pos u32, ksize u32, page u64          pos counts from the element's own start
//	leaf    flags u32, pos u32, ksize u32, vsize u32
//	bucket  root page u64, sequence u64           a leaf's value if its flags are 1; root 0: inline
//	meta    magic u32, version u32, pageSize u32, flags u32, root bucket,
//	        freelist u64, pages u64, txid u64, FNV-1a u64
const (
	pageHeaderSize = 16
	elementSize    = 16
	bucketSize     = 16

	branchFlag   = 0x01
	leafFlag     = 0x02
	metaFlag     = 0x04
	freelistFlag = 0x10

	bucketLeafFlag = 0x01

	metaMagic   = 0xED0CDAED
	metaVersion = 2
	metaSize    = 64
	noFreelist  = ^uint64(0) // the free pages are not stored, as with etcd

	minPageSize = 1 << 10
	maxPageSize = 1 << 16
)

var order = binary.NativeEndian

// meta is the page that locates everything else. There are two; the newer valid one counts.
type meta struct {
	Magic, Version, PageSize, Flags uint32
	Root, Sequence, Freelist        uint64
	Pages                           uint64 // bbolt's high water mark: no page beyond it is in use
	Txid                            uint64
	Sum                             uint64 // FNV-1a of what precedes it
}

// readMeta reads the meta behind a page header at the start of b.
func readMeta(b []byte) (m meta, ok bool) {
	if len(b) < pageHeaderSize+metaSize {
		return m, false
	}
	b = b[pageHeaderSize:]
	_, err := binary.Decode(b, order, &m)
	return m, err == nil && m.Magic == metaMagic && m.Version == metaVersion && m.Sum == metaSum(b)
}

func metaSum(b []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(b[:metaSize-8])
	return h.Sum64()
}

// tree is the file as bbolt's pages.
type tree struct {
	data []byte
	meta
	outline *OutlineIndex // if data is the outline of a file
}

func openTree(data []byte) (tree, error) {
	m, err := newestMeta(data, int64(len(data)))
	return tree{data: data, meta: m}, err
}

// newestMeta finds the newest valid meta page in the head of a file, and compares it with the file's length.
func newestMeta(head []byte, length int64) (meta, error) {
	m, found := readMeta(head)
	// The second one lies at the page size, which only a valid meta page tells: bbolt tries all sizes, too.
	for size := minPageSize; size <= maxPageSize && size < len(head); size *= 2 {
		second, ok := readMeta(head[size:])
		if !ok || found && int(m.PageSize) != size {
			continue
		}
		if int(second.PageSize) != size { // bbolt would use it nevertheless
			return m, fmt.Errorf("%w: the second meta page has another page size", ErrDamaged)
		}
		if !found || second.Txid > m.Txid {
			m, found = second, true
		}
	}
	switch size := uint64(m.PageSize); {
	case !found:
		return m, fmt.Errorf("%w: no valid meta page", ErrDamaged)
	case size < minPageSize || size > maxPageSize || size&(size-1) != 0:
		return m, fmt.Errorf("%w: pages of %d bytes", ErrDamaged, size)
	case m.Txid > math.MaxInt64: // if it wrapped around, the older meta page would count
		return m, fmt.Errorf("%w: transaction number %d", ErrDamaged, m.Txid)
	case m.Pages < 3 || m.Pages > uint64(length)/size:
		return m, fmt.Errorf("%w: it should have %d pages of %d bytes, but has %d bytes", ErrDamaged, m.Pages,
			size, length)
	}
	return m, nil
}

// page is one page with its overflow pages.
type page struct {
	id    uint64
	b     []byte
	flags uint16
	count int
	stubs bool // its values are those of an outline
}

// pageAt returns the page of an ID after checking its header.
func (t *tree) pageAt(id uint64) (page, error) {
	if id < 2 || id >= t.Pages {
		return page{}, fmt.Errorf("%w: reference to page %d of %d", ErrDamaged, id, t.Pages)
	}
	size := uint64(t.PageSize)
	var b []byte
	var form PageForm
	if t.outline != nil {
		b, form = t.outline.Page(t.data, id)
	} else {
		b = t.data[id*size : (id+1)*size]
	}
	if got := order.Uint64(b); got != id {
		return page{}, fmt.Errorf("%w: page %d has ID %d in its header", ErrDamaged, id, got)
	}
	over := uint64(order.Uint32(b[12:]))
	if over >= t.Pages-id {
		return page{}, fmt.Errorf("%w: page %d has %d overflow pages, beyond the last page", ErrDamaged, id,
			over)
	}
	if t.outline != nil {
		return outlinedPage(id, b, form)
	}
	return newPage(id, t.data[id*size:(id+1+over)*size])
}

// overflow returns the number of pages that continue p.
func (p page) overflow() uint64 { return uint64(order.Uint32(p.b[12:])) }

// newPage checks that a page has room for its elements.
func newPage(id uint64, b []byte) (page, error) {
	if len(b) < pageHeaderSize {
		return page{}, fmt.Errorf("%w: page %d has %d bytes", ErrDamaged, id, len(b))
	}
	p := page{id: id, b: b, flags: order.Uint16(b[8:]), count: int(order.Uint16(b[10:]))}
	if (p.flags == branchFlag || p.flags == leafFlag) && pageHeaderSize+p.count*elementSize > len(b) {
		return page{}, fmt.Errorf("%w: page %d cannot hold %d elements", ErrDamaged, id, p.count)
	}
	return p, nil
}

// leaf returns element i of a leaf page.
func (p page) leaf(i int) (flags uint32, key, value []byte, err error) {
	at := pageHeaderSize + i*elementSize
	e := p.b[at : at+elementSize : at+elementSize]
	from := uint64(at) + uint64(order.Uint32(e[4:]))
	mid := from + uint64(order.Uint32(e[8:]))
	end := mid + uint64(order.Uint32(e[12:]))
	if end > uint64(len(p.b)) {
		return 0, nil, nil, fmt.Errorf("%w: element %d of page %d ends beyond it", ErrDamaged, i, p.id)
	}
	return order.Uint32(e), p.b[from:mid:mid], p.b[mid:end:end], nil
}

// branch returns element i of a branch page: the first key below a child, and the child.
func (p page) branch(i int) (key []byte, child uint64, err error) {
	at := pageHeaderSize + i*elementSize
	e := p.b[at : at+elementSize : at+elementSize]
	from := uint64(at) + uint64(order.Uint32(e))
	end := from + uint64(order.Uint32(e[4:]))
	if end > uint64(len(p.b)) {
		return nil, 0, fmt.Errorf("%w: element %d of page %d ends beyond it", ErrDamaged, i, p.id)
	}
	return p.b[from:end:end], order.Uint64(e[8:]), nil
}
