// Package outline reduces etcd's db file, while it streams by, to what a proof of it needs: the pages without
// the values of their records. Package dbfile reads an outline with the code that reads files, so both give
// the same facts and the same refusals.
//
// A stream does not tell which pages are in use: a free page keeps its old content, and a value may look like
// a page. So everything that may be a page is outlined, and nothing is judged here. Time and the size of the
// outline are linear in the length of any stream. Memory is at most 16 MiB for one page, and 2 KiB per GB.
//
// An outline takes 50 bytes per record and 30 per page, and the whole length of pages without records.
package outline

import (
	"encoding/binary"
	"hash/maphash"
)

// An UndecidedError is returned when an answer needs a part of the file that its outline does not have. It
// says nothing about the file.
type UndecidedError struct{ Part string }

func (e *UndecidedError) Error() string { return "the outline of the database lacks " + e.Part }

// Form says how much of a page an outline has.
type Form byte

const (
	// Header is only the first 16 bytes.
	Header Form = iota
	// Whole is the page with its overflow pages, unchanged.
	Whole
	// Stubs is a leaf page with the same header and keys, in which every value is a Stub.
	Stubs
)

// The bytes of an outline are groups of pages, each followed by a table with one entry per page:
//
//	entry   offset u64, length u32, form u8
const (
	groupPages = 1024
	entrySize  = 13
)

// order is that of bbolt's pages.
var order = binary.NativeEndian

// An Index locates the pages in the bytes of an outline.
type Index struct {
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
func (x *Index) Page(data []byte, id uint64) ([]byte, Form) {
	entry := data[x.tables[id/groupPages]+id%groupPages*entrySize:][:entrySize]
	from := order.Uint64(entry)
	end := from + uint64(order.Uint32(entry[8:]))
	return data[from:end:end], Form(entry[12])
}
