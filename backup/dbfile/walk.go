package dbfile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
)

// maxDepth is far above that of a real tree: with two keys per page, 2^40 leaves.
const maxDepth = 40

// errStop ends a walk early, without error.
var errStop = errors.New("stop")

// bucket is a top-level bucket, or the root that holds them: a root page, or one page inline. The zero bucket
// is empty.
type bucket struct {
	root   uint64
	inline []byte
	flags  uint32 // of its elements: buckets in the root, records elsewhere; etcd nests no further
}

// pageSet has one bit per page.
type pageSet []uint64

// newPageSet returns a set of the meta pages.
func (t *tree) newPageSet() pageSet {
	s := make(pageSet, t.Pages/64+1)
	s[0] = 0b11
	return s
}

// addPages accounts for n pages from id on. None may be used twice.
func (s pageSet) addPages(id, n uint64) error {
	for ; n > 0; id, n = id+1, n-1 {
		if s.has(id) {
			return fmt.Errorf("%w: page %d is used twice", ErrDamaged, id)
		}
		s[id/64] |= 1 << (id % 64)
	}
	return nil
}

func (s pageSet) has(id uint64) bool { return s[id/64]&(1<<(id%64)) != 0 }

// walker visits a bucket in key order, and checks on the way all that bbolt relies on.
type walker struct {
	ctx     context.Context //nolint:containedctx // it lives for one walk
	tree    *tree
	seen    pageSet
	flags   uint32
	visit   func(key, value []byte) error
	reverse bool
	// floor, if set, ends a reverse walk at the first key below it. Pages that were begun are checked whole.
	floor  []byte
	last   []byte // the key that was visited last; nil before the first
	stubs  bool   // the values that are visited now are those of an outline
	pages  int    // how many it has read
	loaded byte   // keeps the compiler from dropping the loads of prefetchChildren
}

// elementAt returns the index of the element of p that is visited as the nth.
func (w *walker) elementAt(p page, n int) int {
	if w.reverse {
		return p.count - 1 - n
	}
	return n
}

// walk visits every element of b in key order, or in reverse. The slices are those of the mapped file: valid
// until Close.
func (t *tree) walk(ctx context.Context, b bucket, reverse bool, visit func(key, value []byte) error) error {
	w := walker{ctx: ctx, tree: t, seen: t.newPageSet(), visit: visit, reverse: reverse}
	return w.walkBucket(b)
}

func (w *walker) walkBucket(b bucket) error {
	w.flags, w.last = b.flags, nil
	var err error
	if b.root != 0 {
		err = w.walkPage(b.root, nil, nil, 0)
	} else if b.inline != nil {
		var p page
		if p, err = newPage(0, b.inline); err == nil {
			err = w.walkLeaf(p, nil, nil)
		}
	}
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// pageOnce returns a page that must not have been seen before.
func (w *walker) pageOnce(id uint64) (page, error) {
	w.pages++
	p, err := w.tree.pageAt(id)
	if err == nil {
		err = w.seen.addPages(id, 1+p.overflow())
	}
	return p, err
}

// walkPage visits a page and all below it. Keys must not be below first, nor reach end if there is one.
func (w *walker) walkPage(id uint64, first, end []byte, depth int) error {
	if err := w.ctx.Err(); err != nil {
		return err
	}
	p, err := w.pageOnce(id)
	if err != nil {
		return err
	}
	if depth > maxDepth {
		return fmt.Errorf("%w: page %d is deeper than pages can be", ErrDamaged, id)
	}
	if p.flags != branchFlag {
		return w.walkLeaf(p, first, end)
	}
	if p.count == 0 {
		// bbolt would follow an element that does not exist.
		return fmt.Errorf("%w: branch page %d has no children", ErrDamaged, id)
	}
	for n := range p.count {
		if n%prefetchPages == 0 && w.pages > prefetchAfter && w.floor == nil && w.tree.outline == nil {
			w.prefetchChildren(p, n)
		}
		i := w.elementAt(p, n)
		key, child, err := p.branch(i)
		if err != nil {
			return err
		}
		to := end
		if i+1 < p.count {
			if to, _, err = p.branch(i + 1); err != nil {
				return err
			}
		}
		if bytes.Compare(key, first) < 0 || to != nil && bytes.Compare(key, to) >= 0 {
			return errOrder(id)
		}
		if w.last != nil && bytes.Compare(w.last, w.floor) < 0 {
			continue
		}
		if err := w.walkPage(child, key, to, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) walkLeaf(p page, first, end []byte) error {
	if p.flags != leafFlag {
		return fmt.Errorf("%w: page %d has unknown flags %#x", ErrDamaged, p.id, p.flags)
	}
	w.stubs = p.stubs
	for n := range p.count {
		flags, key, value, err := p.leaf(w.elementAt(p, n))
		if err != nil {
			return err
		}
		if flags != w.flags {
			return fmt.Errorf("%w: page %d has an element with unexpected flags %#x", ErrDamaged, p.id, flags)
		}
		if bytes.Compare(key, first) < 0 || end != nil && bytes.Compare(key, end) >= 0 {
			return errOrder(p.id)
		}
		if w.last != nil {
			if order := bytes.Compare(w.last, key); order == 0 || (order < 0) == w.reverse {
				return errOrder(p.id)
			}
		}
		w.last = key
		if err := w.visit(key, value); err != nil {
			return err
		}
	}
	return nil
}

func errOrder(page uint64) error {
	return fmt.Errorf("%w: the keys of page %d are not in order", ErrDamaged, page)
}

// buckets returns the top-level buckets by name.
func (t *tree) buckets() (map[string]bucket, error) {
	return t.readBuckets(&walker{ctx: context.Background(), tree: t, seen: t.newPageSet()})
}

func (t *tree) readBuckets(w *walker) (map[string]bucket, error) {
	const most = 64 // etcd 3.7 has 10
	found := map[string]bucket{}
	w.visit = func(name, header []byte) error {
		if len(found) == most {
			return fmt.Errorf("%w: more buckets than etcd has", ErrDamaged)
		}
		if len(header) < bucketSize {
			return fmt.Errorf("%w: bucket header of %d bytes", ErrDamaged, len(header))
		}
		b := bucket{root: order.Uint64(header)}
		if b.root == 0 {
			b.inline = header[bucketSize:]
		}
		found[string(name)] = b
		return nil
	}
	return found, w.walkBucket(bucket{root: t.Root, flags: bucketLeafFlag})
}

// keys returns the bucket of the records.
func (t *tree) keys() (bucket, error) {
	buckets, err := t.buckets()
	b, hasKeys := buckets[string(keyBucket)]
	if _, hasMeta := buckets[string(metaBucket)]; err == nil && (!hasKeys || !hasMeta) {
		err = fmt.Errorf("%w: it has no key bucket or no meta bucket", ErrDamaged)
	}
	return b, err
}

// walkNamed visits a small bucket, if it exists.
func (t *tree) walkNamed(name string, visit func(k, v []byte) error) error {
	buckets, err := t.buckets()
	if err != nil {
		return err
	}
	return t.walk(context.Background(), buckets[name], false, visit)
}

// A walk that reads only the keys of a large file mostly waits for memory: for a page's header, then for each
// record. Loads that do not depend on each other wait together, so the walker first loads a byte wherever it
// will read next. Go has no prefetch instruction.

const (
	prefetchPages = 16
	// prefetchAfter is how many pages a walk reads first. A short one must not fetch more from the disk.
	prefetchAfter = 256
	// keyReach is how far behind the start of a record the key that it changes usually ends.
	keyReach = 64
)

// prefetchChildren loads the children of a branch page from the nth on, in the order of the walk. It judges
// nothing: damage is left for the walk to find.
func (w *walker) prefetchChildren(parent page, n int) {
	t, size := w.tree, uint64(w.tree.PageSize)
	children := make([]page, 0, prefetchPages)
	for i := n; i < min(n+prefetchPages, parent.count); i++ {
		if _, id, err := parent.branch(w.elementAt(parent, i)); err == nil && id < t.Pages {
			children = append(children, page{b: t.data[id*size : (id+1)*size]})
		}
	}
	for i := range children {
		children[i].count = int(order.Uint16(children[i].b[10:]))
	}
	var loaded byte
	for _, p := range children {
		end := min(uint64(pageHeaderSize+p.count*elementSize), size)
		for at := uint64(pageHeaderSize); at < end; at += elementSize {
			if record := at + uint64(order.Uint32(p.b[at+4:])); record+keyReach < size {
				loaded += p.b[record] + p.b[record+keyReach]
			}
		}
	}
	w.loaded = loaded
}
