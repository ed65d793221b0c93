package salvage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/dbfile"
	"etcd-steward/internal/rootdir"
)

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

// A mapping is a file that no etcd can open meanwhile. It is empty if the file is.
type mapping struct {
	file *os.File
	data []byte
}

// mostBytes is eight times the size that etcd's documentation recommends at most.
const mostBytes = 64 << 30

// CheckSize returns an error if a file of this size cannot be salvaged.
func CheckSize(size int64) error {
	if size > mostBytes {
		return fmt.Errorf("the database has more than %d GiB, which is the limit of a salvage", mostBytes>>30)
	}
	return nil
}

func mapFile(path string) (m mapping, err error) {
	if path == "" {
		return m, nil
	}
	m.file, err = rootdir.OpenNamed(path)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return m, err
	}
	err = m.lockAndMap()
	if err != nil {
		m.close()
		return m, fmt.Errorf("read %s: %w", path, err)
	}
	return m, nil
}

func (m *mapping) lockAndMap() error {
	fd := int(m.file.Fd())                           //nolint:gosec // a descriptor is small
	err := unix.Flock(fd, unix.LOCK_SH|unix.LOCK_NB) // bbolt's own lock
	if errors.Is(err, unix.EWOULDBLOCK) {
		return dbfile.ErrInUse
	}
	if err != nil {
		return err
	}
	st, err := m.file.Stat()
	if err != nil || st.Size() == 0 {
		return err
	}
	err = CheckSize(st.Size())
	if err != nil {
		return err
	}
	m.data, err = unix.Mmap(fd, 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	return err
}

func (m *mapping) close() {
	if m.data != nil {
		_ = unix.Munmap(m.data)
	}
	if m.file != nil {
		_ = m.file.Close()
	}
}

// A fault is the panic for a mapped page that the kernel cannot read.
type fault interface{ Addr() uintptr }

// guardFaults makes a bad sector an error. Use: defer guardFaults(&err)().
func guardFaults(err *error) func() {
	old := debug.SetPanicOnFault(true)
	return func() {
		debug.SetPanicOnFault(old)
		switch r := recover().(type) {
		case nil:
		case fault:
			*err = errors.New("a part of the file cannot be read; copy it with ddrescue, and use the copy")
		default:
			panic(r)
		}
	}
}
