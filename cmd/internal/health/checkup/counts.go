package checkup

import (
	"cmp"
	"slices"

	"etcd-steward/backup/repo/object"
)

// isDrop reports whether most of the keys are gone.
func isDrop(most, left int64) bool { return most >= fewKeys && 2*left < most }

// KeyDropAmong returns the drop that some counts of one history end with; nil if there is none.
func KeyDropAmong(counts []KeyCount) *KeyDrop {
	byRevision := func(a, b KeyCount) int { return cmp.Compare(a.Revision, b.Revision) }
	var most keyPeak
	var left int64
	for _, c := range slices.Compact(slices.SortedStableFunc(slices.Values(counts), byRevision)) {
		if most.keys = max(most.keys, c.Keys); c.Keys >= left && nearly(c.Keys, most.keys) {
			most.last = c
		}
		left = c.Keys
	}
	if !isDrop(most.keys, left) {
		return nil
	}
	return &KeyDrop{Before: most.last, Left: left}
}

// A KeyCounter is a running etcd. Counting its keys needs no identity, and reveals no values.
type KeyCounter struct {
	Compacted, Revision object.Revision
	// Count returns the number of keys at a revision; false if the member does not answer.
	Count func(object.Revision) (int64, bool)
}

// Search is KeyDropAmong with the member's counts since the first known one. It counts at a logarithmic number of
// revisions, so it can miss keys that existed only briefly.
func (m KeyCounter) Search(known []KeyCount) *KeyDrop {
	counts, first := slices.Clone(known), m.Revision
	for _, c := range known {
		first = min(first, max(c.Revision, m.Compacted))
	}
	var top KeyCount
	climb := func(rev object.Revision) {
		if rev < first || rev > m.Revision {
			return
		}
		n, ok := m.Count(rev)
		if !ok {
			return
		}
		counts = append(counts, KeyCount{rev, n})
		if n > top.Keys || n == top.Keys && rev > top.Revision {
			top = KeyCount{rev, n}
		}
	}
	// Look back in growing steps, then close in on the last peak from both sides.
	step := object.Revision(1)
	for ; step <= m.Revision-first; step *= 2 {
		climb(m.Revision - step + 1)
	}
	climb(first)
	if KeyDropAmong(counts) == nil {
		return nil
	}
	for ; step > 0; step /= 2 {
		from := top.Revision
		climb(from + step)
		climb(from - step)
	}
	return KeyDropAmong(counts)
}
