package dbfile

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
