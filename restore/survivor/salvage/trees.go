package salvage

import (
	"cmp"
	"maps"
	"slices"
)

// A branch is an inner page of the key bucket, of any commit. Only a branch shows that nothing lay between
// two leaves.
type branch struct {
	children []child
	// The others are set by measure.
	measured bool
	height   int   // 0 if it has no child left
	end      place // after the last record that it names or has
	hole     place // where its first lost child began
	isChild  bool
}

// A child has a leaf or a branch if its page still fits; else the page was lost or used again.
type child struct {
	first  place
	id     uint64
	leaf   *leaf
	branch *branch
}

func parseBranch(elements []element) *branch {
	b := &branch{hole: endless}
	for _, e := range elements {
		first, _, ok := parsePlace(e.key)
		if !ok || first.before(b.end) {
			return nil
		}
		b.children, b.end = append(b.children, child{first: first, id: e.child}), first.next()
	}
	return b
}

// limit returns where a child's records end at the latest.
func (b *branch) limit(i int, outer place) place {
	if i+1 < len(b.children) {
		return b.children[i+1].first
	}
	return outer
}

// mostDepth is beyond any tree of bbolt's: each level multiplies the pages by about 50.
const mostDepth = 16

func (s *scan) measure(b *branch, depth int) {
	if b.measured || depth > mostDepth {
		return
	}
	b.measured = true
	height := 0 // b.height stays 0 meanwhile, so that no cycle is linked
	for i := range b.children {
		c, limit := &b.children[i], b.limit(i, endless)
		l, below := s.leaves[c.id], s.branches[c.id]
		if below != nil && below.children[0].first == c.first {
			s.measure(below, depth+1)
		}
		switch {
		case l != nil && l.first == c.first && !limit.before(l.end):
			c.leaf, height, b.end = l, max(height, 1), later(b.end, l.end)
			if !l.whole {
				b.hole = earlier(b.hole, l.end)
			}
		case below != nil && below.children[0].first == c.first && below.height > 0 &&
			below.height < mostDepth && !limit.before(below.end):
			c.branch, below.isChild, height = below, true, max(height, below.height+1)
			b.end, b.hole = later(b.end, below.end), earlier(b.hole, below.hole)
		default:
			b.hole = earlier(b.hole, c.first)
		}
	}
	b.height = height
}

// cover is what the trees vouch for: within it, they have every record that existed.
type cover struct {
	// main is that of the best tree, which is one state of the database. all includes the trees that fill
	// its holes. Those are of other commits, so they can have a key whose deletion was compacted since.
	main, all spans
	// start is where the database began, if the best tree is known to be a whole one.
	start place
	// end is after the last record that the best tree has or names.
	end place
}

// chooseTrees sets the origin of all records. compacted is the revision of the last compaction.
func (s *scan) chooseTrees(compacted int64) (c cover) {
	ids := slices.Sorted(maps.Keys(s.branches))
	for _, id := range ids {
		s.measure(s.branches[id], 0)
	}
	ids = slices.DeleteFunc(ids, func(id uint64) bool {
		return s.branches[id].isChild || s.branches[id].height == 0
	})
	if len(ids) == 0 {
		return c
	}
	named, history := s.namedRoots(compacted), place{revision: compacted + 1}
	current := func(id uint64) bool { return named[id] != notNamed || history.before(s.branches[id].end) }
	best := slices.MaxFunc(ids, func(x, y uint64) int {
		a, b := s.branches[x], s.branches[y]
		// Above the compaction a hole does no harm: any page's record is valid there. A former root can
		// look as good as the last one, if the page of its last leaf was used again for that leaf.
		return cmp.Or(compareBools(current(x), current(y)), cmp.Compare(a.height, b.height),
			earlier(a.hole, history).compare(earlier(b.hole, history)), a.end.compare(b.end),
			cmp.Compare(named[x], named[y]))
	})
	root, visited := s.branches[best], map[*branch]bool{}
	s.claim(root, root.end, mainTree, &c.all, visited)
	c.main, c.end = slices.Clone(c.all), root.end
	slices.SortStableFunc(ids, func(x, y uint64) int { return s.branches[y].end.compare(s.branches[x].end) })
	for _, id := range ids {
		s.claim(s.branches[id], s.branches[id].end, otherTree, &c.all, visited)
	}
	if named[best] != notNamed && !s.hasRival(root) {
		c.start = root.children[0].first
	}
	return c
}

// hasRival reports whether a branch has a sibling before it. It is then no root, but lies on the page that a
// lost root should have replaced.
func (s *scan) hasRival(root *branch) bool {
	for _, b := range s.branches {
		if b.height >= root.height && !root.children[0].first.before(b.end) {
			return true
		}
	}
	return false
}

// claim adds the leaves of a tree to a cover, except where that has others already.
func (s *scan) claim(b *branch, outer place, from origin, covered *spans, visited map[*branch]bool) {
	if visited[b] {
		return
	}
	visited[b] = true
	for i, c := range b.children {
		reach := span{c.first, b.limit(i, outer)}
		if c.branch != nil {
			s.claim(c.branch, reach.end, from, covered, visited)
		}
		if c.leaf == nil {
			continue
		}
		if !c.leaf.whole {
			reach.end = c.leaf.end
		}
		if covered.overlaps(reach) {
			continue
		}
		covered.add(reach)
		for n := c.leaf.from; n < c.leaf.to; n++ {
			s.records[n].origin = from
		}
	}
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
