package dbfile

import (
	"bufio"
	"hash/crc32"
	"hash/maphash"
	"io"
	"slices"
	"sync"

	"etcd-steward/backup/revision"
)

// An OutlineUndecidedError is returned when an answer needs a part of the file that its outline does not
// have. It says nothing about the file.
type OutlineUndecidedError struct{ Part string }

func (e *OutlineUndecidedError) Error() string { return "the outline of the database lacks " + e.Part }

// PageForm says how much of a page an outline has.
type PageForm byte

const (
	// FormHeader is only the first 16 bytes.
	FormHeader PageForm = iota
	// FormWhole is the page with its overflow pages, unchanged.
	FormWhole
	// FormStubs is a leaf page with the same header and keys, in which every value is a ValueStub.
	FormStubs
)

// The bytes of an outline are groups of pages, each followed by a table with one entry per page:
//
//	entry   offset u64, length u32, form u8
const (
	outlineGroupPages = 1024
	outlineEntrySize  = 13
)

// An OutlineIndex locates the pages in the bytes of an outline.
type OutlineIndex struct {
	// Size is the length of the file.
	Size int64
	// Head is the beginning of the file, which has both meta pages at any page size.
	Head []byte
	// PageSize is the size by which the file was divided. It is not verified.
	PageSize int
	// Seed is that of the hashes in stubs. It is random, so no keys can be crafted to collide.
	Seed maphash.Seed
	// Skipped is the number of branch and leaf pages, in use or not, of which there is only the header.
	Skipped int

	tables []uint64 // offsets
}

// Page returns a page from data, the bytes of the outline. The page must lie within the file.
func (x *OutlineIndex) Page(data []byte, id uint64) ([]byte, PageForm) {
	entry := data[x.tables[id/outlineGroupPages]+id%outlineGroupPages*outlineEntrySize:][:outlineEntrySize]
	from := order.Uint64(entry)
	end := from + uint64(order.Uint32(entry[8:]))
	return data[from:end:end], PageForm(entry[12])
}

const (
	pageSizeAt = pageHeaderSize + 8 // in a meta page

	usualPageSize   = 1 << 12
	outlineHeadSize = maxPageSize + minPageSize

	// maxOutlinedPage is the length of the longest page that is outlined. bbolt leaves up to four values in a
	// page, and etcd accepts 1.5 MiB for each by default.
	maxOutlinedPage = 16 << 20
)

// An OutlineWriter makes the outline of the db file that is written to it.
type OutlineWriter struct {
	dst   *bufio.Writer // it keeps its first error
	err   error
	keep  []revision.Revision
	index OutlineIndex

	next    uint64 // the page that comes next
	held    []byte // its beginning, if that came in an earlier Write
	need    int    // how many bytes of it must be there
	spent   uint64 // the lengths of all pages that were outlined
	written uint64
	table   []byte // of the current group
	stubs   []byte // a buffer
}

// NewOutlineWriter begins an outline on dst. Pages with records of the revisions in keep stay whole.
func NewOutlineWriter(dst io.Writer, keep []revision.Revision) *OutlineWriter {
	return &OutlineWriter{
		dst: bufio.NewWriterSize(dst, 256<<10), keep: keep, index: OutlineIndex{Seed: maphash.MakeSeed()},
	}
}

// Write accepts the file in pieces of any size. It fails only if the destination fails.
func (w *OutlineWriter) Write(p []byte) (int, error) {
	n := len(p)
	w.index.Size += int64(n)
	w.index.Head = append(w.index.Head, p[:min(n, outlineHeadSize-len(w.index.Head))]...)
	for len(w.held) > 0 && len(p) > 0 {
		k := min(len(p), w.need-len(w.held))
		w.held, p = append(slices.Grow(w.held, w.need-len(w.held)), p[:k]...), p[k:]
		if len(w.held) == w.need {
			w.held = append(w.held[:0], w.scanPages(w.held, false)...)
		}
	}
	if len(p) > 0 {
		w.held = append(w.held, w.scanPages(p, false)...)
	}
	if w.err != nil {
		return 0, w.err
	}
	return n, nil
}

// Close completes the outline and returns its index. It does not close the destination.
func (w *OutlineWriter) Close() (*OutlineIndex, error) {
	w.scanPages(w.held, true)
	w.endGroup()
	if err := w.dst.Flush(); err != nil {
		return nil, err
	}
	index := w.index // a copy, which does not keep the buffers alive
	return &index, nil
}

// scanPages outlines the pages that b has completely, and returns the rest. It advances by the page size, not
// by a page's length: the overflow that a free page claims may be in use by others.
func (w *OutlineWriter) scanPages(b []byte, last bool) []byte {
	if w.index.PageSize == 0 {
		if w.need = pageSizeAt + 4; len(b) < w.need {
			return b
		}
		w.index.PageSize = guessPageSize(b)
	}
	size := w.index.PageSize
	for w.need = size; len(b) >= size; b, w.next = b[size:], w.next+1 {
		flags := order.Uint16(b[8:])
		span := (1 + uint64(order.Uint32(b[12:]))) * uint64(size)
		switch {
		case order.Uint64(b) != w.next || flags != leafFlag && flags != branchFlag:
			w.addPage(b[:pageHeaderSize], FormHeader)
		case !w.affords(span) || last && span > uint64(len(b)):
			w.index.Skipped++
			w.addPage(b[:pageHeaderSize], FormHeader)
		case span > uint64(len(b)):
			w.need = int(span)
			return b
		default:
			w.spent += span
			w.addPage(w.reducePage(b[:span]))
		}
	}
	return b
}

// guessPageSize returns the page size that the first meta page names, if that is one.
func guessPageSize(meta []byte) int {
	size := order.Uint32(meta[pageSizeAt:])
	if size < minPageSize || size > maxPageSize || size&(size-1) != 0 {
		return usualPageSize
	}
	return int(size)
}

// affords reports whether the next page can be outlined. Pages that overlap could otherwise take quadratic
// time and space.
func (w *OutlineWriter) affords(span uint64) bool {
	return span <= maxOutlinedPage && w.spent <= 2*w.next*uint64(w.index.PageSize)+maxOutlinedPage
}

// reducePage replaces the values of a leaf page by stubs. A page stays whole unless all its elements are
// well-formed records, so whatever is wrong with it is found by its reader.
func (w *OutlineWriter) reducePage(page []byte) ([]byte, PageForm) {
	count := int(order.Uint16(page[10:]))
	used := pageHeaderSize + count*elementSize
	if order.Uint16(page[8:]) != leafFlag || used > len(page) {
		return page, FormWhole
	}
	w.stubs = append(w.stubs[:0], page[:used]...)
	for i := range count {
		at := pageHeaderSize + i*elementSize
		e := page[at : at+elementSize]
		from := uint64(at) + uint64(order.Uint32(e[4:]))
		mid := from + uint64(order.Uint32(e[8:]))
		end := mid + uint64(order.Uint32(e[12:]))
		if order.Uint32(e) != 0 || end > uint64(len(page)) {
			return page, FormWhole
		}
		if used += int(end - from); used > len(page) { // elements overlap
			return page, FormWhole
		}
		r, err := revision.ParseRecord(page[from:mid], page[mid:end])
		if err != nil || slices.Contains(w.keep, r.Revision) {
			return page, FormWhole
		}
		name, err := r.Key()
		if err != nil {
			return page, FormWhole
		}
		order.PutUint32(w.stubs[at+4:], uint32(len(w.stubs)-at))
		order.PutUint32(w.stubs[at+12:], stubSize)
		w.stubs = append(append(w.stubs, page[from:mid]...), make([]byte, stubSize)...)
		stub := ValueStub(w.stubs[len(w.stubs)-stubSize:])
		stub.fillFrom(maphash.Bytes(w.index.Seed, name), len(name) > 0, page[from:end])
	}
	return w.stubs, FormStubs
}

func (w *OutlineWriter) addPage(b []byte, form PageForm) {
	w.table = append(order.AppendUint32(order.AppendUint64(w.table, w.written), uint32(len(b))), byte(form))
	w.writeOut(b)
	if len(w.table) == outlineGroupPages*outlineEntrySize {
		w.endGroup()
	}
}

func (w *OutlineWriter) endGroup() {
	w.index.tables = append(w.index.tables, w.written)
	w.writeOut(w.table)
	w.table = w.table[:0]
}

func (w *OutlineWriter) writeOut(b []byte) {
	_, w.err = w.dst.Write(b)
	w.written += uint64(len(b))
}

// A ValueStub stands for a record's value:
//
//	stub    hash of the key that is changed u64, CRC-32C u32, length u32, whether that key is not empty u8
//
// The CRC and the length are those of the revision key and the value together.
type ValueStub []byte

const stubSize = 17

// fillFrom describes a record, which is its revision key and its value.
func (s ValueStub) fillFrom(keyHash uint64, named bool, record []byte) {
	order.PutUint64(s, keyHash)
	order.PutUint32(s[8:], crc32.Checksum(record, castagnoli))
	order.PutUint32(s[12:], uint32(len(record)))
	if s[16] = 0; named {
		s[16] = 1
	}
}

// Key returns the maphash of the key that the record changes, and false if that key is empty.
func (s ValueStub) Key() (hash uint64, named bool) { return order.Uint64(s), s[16] != 0 }

// UpdateCRC returns what crc32.Update returns for the record's revision key and value.
//
// A CRC is linear: that of A and B is that of A, multiplied by x to the number of B's bits, plus that of B.
func (s ValueStub) UpdateCRC(crc uint32) uint32 {
	p, n := powers(), order.Uint32(s[12:])
	if n >= powerSteps {
		crc = multiply(crc, p.high[n/powerSteps])
	}
	return multiply(crc, p.low[n%powerSteps]) ^ order.Uint32(s[8:])
}

const powerSteps = 1 << 12

// powerTable has x^(8n) for n in steps of one byte, and in steps of powerSteps bytes.
type powerTable struct {
	low  [powerSteps]uint32
	high [maxOutlinedPage / powerSteps]uint32
}

var powers = sync.OnceValue(func() *powerTable {
	const one, x8 = 1 << 31, 1 << 23 // the highest bit is the lowest coefficient
	p := &powerTable{}
	p.low[0], p.high[0] = one, one
	for i := 1; i < len(p.low); i++ {
		p.low[i] = multiply(p.low[i-1], x8)
	}
	step := multiply(p.low[powerSteps-1], x8)
	for i := 1; i < len(p.high); i++ {
		p.high[i] = multiply(p.high[i-1], step)
	}
	return p
})

// multiply returns the product of two polynomials modulo Castagnoli's.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}
