package changelog

import (
	"cmp"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
)

// PreferOldest splits the segments of one timeline into those with a revision that no segment received earlier by
// the store has, and the rest. The rest adds no revision, so whatever is put beside a log later is neither
// needed nor chosen. Both are in the order of object.SortSegments.
func PreferOldest(segs []object.Segment) (first, rest []object.Segment) {
	first = slices.Clone(segs)
	slices.SortFunc(first, ByAge)
	free, kept := newUnclaimed(segs), 0
	for _, s := range first {
		if free.claimRange(s.First, s.Last) {
			first[kept], kept = s, kept+1
		} else {
			rest = append(rest, s)
		}
	}
	first = first[:kept]
	object.SortSegments(first)
	object.SortSegments(rest)
	return first, rest
}

// ByAge compares segments by when the store received them, then by the time in their IDs. Of two equally old
// ones the longer comes first.
func ByAge(a, b object.Segment) int {
	if c := a.Modified.Compare(b.Modified); c != 0 { // the others cost more, and there may be many segments
		return c
	}
	return cmp.Or(strings.Compare(clock(a.ID), clock(b.ID)), cmp.Compare(b.Last-b.First, a.Last-a.First),
		cmp.Compare(a.First, b.First), cmp.Compare(a.ID, b.ID))
}

// clock returns the time in an ID, which sorts as text.
func clock(id object.SnapshotID) string { return string(id[:min(len(id), 10)]) }

// unclaimed are ranges of revisions that no segment has claimed: the pieces between all ends of segments,
// each with the next free one after it. Every piece is claimed once, so n segments cost n log n.
type unclaimed struct {
	starts []object.Revision // of the pieces, ascending
	next   []int             // the first free piece at or after each
	steps  int               // of all claims, for a test
}

func newUnclaimed(segs []object.Segment) *unclaimed {
	u := &unclaimed{}
	for _, s := range segs {
		u.starts = append(u.starts, s.First, s.Last+1)
	}
	slices.Sort(u.starts)
	u.starts = slices.Compact(u.starts)
	u.next = make([]int, len(u.starts)) // the last start begins no piece, and stays free
	for i := range u.next {
		u.next[i] = i
	}
	return u
}

// nextFree returns the first free piece at or after piece i.
func (u *unclaimed) nextFree(i int) int {
	end := i
	for u.next[end] != end {
		end = u.next[end]
		u.steps++
	}
	for u.next[i] != end { // the path is short the next time
		i, u.next[i] = u.next[i], end
	}
	return end
}

// claimRange claims a range and reports whether any of it was free.
func (u *unclaimed) claimRange(first, last object.Revision) (some bool) {
	from, _ := slices.BinarySearch(u.starts, first)
	to, _ := slices.BinarySearch(u.starts, last+1)
	for i := u.nextFree(from); i < to; i = u.nextFree(i) {
		u.next[i] = i + 1
		some = true
	}
	return some
}
