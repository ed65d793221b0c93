package outline

import (
	"bufio"
	"hash/maphash"
	"io"
	"slices"

	"etcd-steward/backup/revision"
)

// The layout of pages is described in package dbfile.
const (
	headerSize  = 16
	elementSize = 16
	branchFlag  = 0x01
	leafFlag    = 0x02
	pageSizeAt  = headerSize + 8 // in a meta page

	minPageSize   = 1 << 10
	usualPageSize = 1 << 12
	maxPageSize   = 1 << 16
	headSize      = maxPageSize + minPageSize

	// maxSpan is the length of the longest page that is outlined. bbolt leaves up to four values in a page,
	// and etcd accepts 1.5 MiB for each by default.
	maxSpan = 16 << 20
)

// A Writer makes the outline of the db file that is written to it.
type Writer struct {
	dst   *bufio.Writer // it keeps its first error
	err   error
	keep  []revision.Revision
	index Index

	next    uint64 // the page that comes next
	held    []byte // its beginning, if that came in an earlier Write
	need    int    // how many bytes of it must be there
	spent   uint64 // the lengths of all pages that were outlined
	written uint64
	table   []byte // of the current group
	stubs   []byte // a buffer
}

// NewWriter begins an outline on dst. Pages with records of the revisions in keep stay whole.
func NewWriter(dst io.Writer, keep []revision.Revision) *Writer {
	return &Writer{dst: bufio.NewWriterSize(dst, 256<<10), keep: keep, index: Index{Seed: maphash.MakeSeed()}}
}

// Write accepts the file in pieces of any size. It fails only if the destination fails.
func (w *Writer) Write(p []byte) (int, error) {
	n := len(p)
	w.index.Size += int64(n)
	w.index.Head = append(w.index.Head, p[:min(n, headSize-len(w.index.Head))]...)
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
func (w *Writer) Close() (*Index, error) {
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
func (w *Writer) scanPages(b []byte, last bool) []byte {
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
			w.addPage(b[:headerSize], Header)
		case !w.affords(span) || last && span > uint64(len(b)):
			w.index.Skipped++
			w.addPage(b[:headerSize], Header)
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
func (w *Writer) affords(span uint64) bool {
	return span <= maxSpan && w.spent <= 2*w.next*uint64(w.index.PageSize)+maxSpan
}

// reducePage replaces the values of a leaf page by stubs. A page stays whole unless all its elements are
// well-formed records, so whatever is wrong with it is found by its reader.
func (w *Writer) reducePage(page []byte) ([]byte, Form) {
	count := int(order.Uint16(page[10:]))
	used := headerSize + count*elementSize
	if order.Uint16(page[8:]) != leafFlag || used > len(page) {
		return page, Whole
	}
	w.stubs = append(w.stubs[:0], page[:used]...)
	for i := range count {
		at := headerSize + i*elementSize
		e := page[at : at+elementSize]
		from := uint64(at) + uint64(order.Uint32(e[4:]))
		mid := from + uint64(order.Uint32(e[8:]))
		end := mid + uint64(order.Uint32(e[12:]))
		if order.Uint32(e) != 0 || end > uint64(len(page)) {
			return page, Whole
		}
		if used += int(end - from); used > len(page) { // elements overlap
			return page, Whole
		}
		r, err := revision.ParseRecord(page[from:mid], page[mid:end])
		if err != nil || slices.Contains(w.keep, r.Revision) {
			return page, Whole
		}
		name, err := r.Key()
		if err != nil {
			return page, Whole
		}
		order.PutUint32(w.stubs[at+4:], uint32(len(w.stubs)-at))
		order.PutUint32(w.stubs[at+12:], stubSize)
		w.stubs = append(append(w.stubs, page[from:mid]...), make([]byte, stubSize)...)
		stub := Stub(w.stubs[len(w.stubs)-stubSize:])
		stub.fillFrom(maphash.Bytes(w.index.Seed, name), len(name) > 0, page[from:end])
	}
	return w.stubs, Stubs
}

func (w *Writer) addPage(b []byte, form Form) {
	w.table = append(order.AppendUint32(order.AppendUint64(w.table, w.written), uint32(len(b))), byte(form))
	w.writeOut(b)
	if len(w.table) == groupPages*entrySize {
		w.endGroup()
	}
}

func (w *Writer) endGroup() {
	w.index.tables = append(w.index.tables, w.written)
	w.writeOut(w.table)
	w.table = w.table[:0]
}

func (w *Writer) writeOut(b []byte) {
	_, w.err = w.dst.Write(b)
	w.written += uint64(len(b))
}
