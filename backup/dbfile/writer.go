package dbfile

import (
	"bufio"
	"hash/maphash"
	"io"
	"slices"

	"etcd-steward/backup/revision"
)

// The layout of pages is described in package dbfile.
const (
	outlineHeaderSize  = 16
	outlineElementSize = 16
	outlineBranchFlag  = 0x01
	outlineLeafFlag    = 0x02
	pageSizeAt         = outlineHeaderSize + 8 // in a meta page

	outlineMinPageSize = 1 << 10
	usualPageSize      = 1 << 12
	outlineMaxPageSize = 1 << 16
	outlineHeadSize    = outlineMaxPageSize + outlineMinPageSize

	// maxOutlinedPage is the length of the longest page that is outlined. bbolt leaves up to four values in a page,
	// and etcd accepts 1.5 MiB for each by default.
	maxOutlinedPage = 16 << 20
)

// A OutlineWriter makes the outline of the db file that is written to it.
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
	return &OutlineWriter{dst: bufio.NewWriterSize(dst, 256<<10), keep: keep, index: OutlineIndex{Seed: maphash.MakeSeed()}}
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
		flags := outlineOrder.Uint16(b[8:])
		span := (1 + uint64(outlineOrder.Uint32(b[12:]))) * uint64(size)
		switch {
		case outlineOrder.Uint64(b) != w.next || flags != outlineLeafFlag && flags != outlineBranchFlag:
			w.addPage(b[:outlineHeaderSize], FormHeader)
		case !w.affords(span) || last && span > uint64(len(b)):
			w.index.Skipped++
			w.addPage(b[:outlineHeaderSize], FormHeader)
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
	size := outlineOrder.Uint32(meta[pageSizeAt:])
	if size < outlineMinPageSize || size > outlineMaxPageSize || size&(size-1) != 0 {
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
	count := int(outlineOrder.Uint16(page[10:]))
	used := outlineHeaderSize + count*outlineElementSize
	if outlineOrder.Uint16(page[8:]) != outlineLeafFlag || used > len(page) {
		return page, FormWhole
	}
	w.stubs = append(w.stubs[:0], page[:used]...)
	for i := range count {
		at := outlineHeaderSize + i*outlineElementSize
		e := page[at : at+outlineElementSize]
		from := uint64(at) + uint64(outlineOrder.Uint32(e[4:]))
		mid := from + uint64(outlineOrder.Uint32(e[8:]))
		end := mid + uint64(outlineOrder.Uint32(e[12:]))
		if outlineOrder.Uint32(e) != 0 || end > uint64(len(page)) {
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
		outlineOrder.PutUint32(w.stubs[at+4:], uint32(len(w.stubs)-at))
		outlineOrder.PutUint32(w.stubs[at+12:], stubSize)
		w.stubs = append(append(w.stubs, page[from:mid]...), make([]byte, stubSize)...)
		stub := ValueStub(w.stubs[len(w.stubs)-stubSize:])
		stub.fillFrom(maphash.Bytes(w.index.Seed, name), len(name) > 0, page[from:end])
	}
	return w.stubs, FormStubs
}

func (w *OutlineWriter) addPage(b []byte, form PageForm) {
	w.table = append(outlineOrder.AppendUint32(outlineOrder.AppendUint64(w.table, w.written), uint32(len(b))), byte(form))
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
