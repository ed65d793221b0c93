package dbfile

import (
	"encoding/binary"
	"hash/maphash"
)

// An OutlineUndecidedError is returned when an answer needs a part of the file that its outline does not have. It
// says nothing about the file.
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

// outlineOrder is that of bbolt's pages.
var outlineOrder = binary.NativeEndian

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
	from := outlineOrder.Uint64(entry)
	end := from + uint64(outlineOrder.Uint32(entry[8:]))
	return data[from:end:end], PageForm(entry[12])
}
