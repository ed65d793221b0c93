// Package summary lets a listing skip the parts of a change log that an earlier listing has seen. A part is
// skipped only if the store still lists both of its ends. See docs/develop/change-log.md.
package summary

import (
	"cmp"
	"path"
	"slices"

	"etcd-steward/backup/repo/fold"
	"etcd-steward/backup/repo/object"
)

// A Run has all objects that a listing had between two keys, in their order. They are segments of one
// timeline without a gap. The first and the last are no folds, and none ends after the last.
type Run []object.Segment

func (r Run) last() object.Segment { return r[len(r)-1] }

// Runs are in the order of their keys. No method changes them.
type Runs []Run

// RunsOf returns the runs among the sorted segments of a catalog, and folds what it can. The keys in others
// were listed too, and lie in no run.
func RunsOf(sorted []object.Segment, others []string, foldable func(object.Segment) bool) Runs {
	overlapped := fold.Overlapped(sorted)
	byKey := slices.SortedFunc(slices.Values(sorted),
		func(a, b object.Segment) int { return cmp.Compare(a.Key, b.Key) })
	var all Run
	for batch := range slices.Chunk(byKey, fold.BatchSize) {
		all = append(all, fold.Sequences(batch,
			func(s object.Segment) bool { return s.Fold == nil && !overlapped(s) && foldable(s) })...)
	}
	for i, s := range all {
		if s.Fold != nil {
			f := *s.Fold
			f.Prints, f.Summarized = nil, fold.Count(s)
			all[i].Fold = &f
		}
	}
	return Runs{all}.split(func(a, b object.Segment) bool {
		return slices.ContainsFunc(others, func(key string) bool { return a.Key < key && key < b.Key })
	})
}

// Only returns the runs of the segments that keep accepts.
func (rs Runs) Only(keep func(object.Segment) bool) Runs {
	return rs.split(func(a, b object.Segment) bool { return !keep(a) || !keep(b) })
}

// ByDay returns runs that each lie in one directory. That costs a request for each day, and finds what was
// added to the end of any, as by a recorder with a wrong clock.
func (rs Runs) ByDay() Runs {
	return rs.split(func(a, b object.Segment) bool { return path.Dir(a.Key) != path.Dir(b.Key) })
}

// SameEnds reports whether both skip the same keys.
func (rs Runs) SameEnds(other Runs) bool {
	return slices.EqualFunc(rs, other,
		func(a, b Run) bool { return a[0].Key == b[0].Key && a.last().Key == b.last().Key })
}

// Count returns how many objects the runs stand for.
func (rs Runs) Count() (n int) {
	for _, r := range rs {
		n += fold.Count(r...)
	}
	return n
}

// split cuts between the segments that are apart, and wherever the definition of a Run demands it.
func (rs Runs) split(apart func(a, b object.Segment) bool) (out Runs) {
	for _, rest := range rs {
		for len(rest) > 0 {
			n, end, top := 1, 1, rest[0].Last
			for ; rest[0].Fold == nil && n < len(rest); n++ {
				a, b := rest[n-1], rest[n]
				if b.First > top+1 || !adjacent(a, b) || apart(a, b) {
					break
				}
				if top = max(top, b.Last); b.Fold == nil && b.Last == top {
					end = n + 1
				}
			}
			if end > 2 { // both ends are listed anyway
				out = append(out, rest[:end])
			}
			rest = rest[n:]
		}
	}
	return out
}

func adjacent(a, b object.Segment) bool {
	return a.Timeline == b.Timeline && (a.Fold == nil || a.Fold.Before == b.Key) &&
		(b.Fold == nil || b.Fold.After == a.Key)
}
