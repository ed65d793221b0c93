package repo

import (
	"cmp"
	"path"
	"slices"

	"etcd-steward/backup/repo/object"
)

// A SegmentRun has all objects that a listing had between two keys, in their order. They are segments of one
// timeline without a gap. The first and the last are no folds, and none ends after the last.
type SegmentRun []object.Segment

func (r SegmentRun) last() object.Segment { return r[len(r)-1] }

// SegmentRuns are in the order of their keys. No method changes them.
type SegmentRuns []SegmentRun

// SegmentRunsOf returns the runs among the sorted segments of a catalog, and folds what it can. The keys in others
// were listed too, and lie in no run.
func SegmentRunsOf(sorted []object.Segment, others []string, foldable func(object.Segment) bool) SegmentRuns {
	overlapped := OverlappedAmong(sorted)
	byKey := slices.SortedFunc(slices.Values(sorted),
		func(a, b object.Segment) int { return cmp.Compare(a.Key, b.Key) })
	var all SegmentRun
	for batch := range slices.Chunk(byKey, FoldBatchSize) {
		all = append(all, FoldSequences(batch,
			func(s object.Segment) bool { return s.Fold == nil && !overlapped(s) && foldable(s) })...)
	}
	for i, s := range all {
		if s.Fold != nil {
			f := *s.Fold
			f.Prints, f.Summarized = nil, CountSegments(s)
			all[i].Fold = &f
		}
	}
	return SegmentRuns{all}.split(func(a, b object.Segment) bool {
		return slices.ContainsFunc(others, func(key string) bool { return a.Key < key && key < b.Key })
	})
}

// Only returns the runs of the segments that keep accepts.
func (rs SegmentRuns) Only(keep func(object.Segment) bool) SegmentRuns {
	return rs.split(func(a, b object.Segment) bool { return !keep(a) || !keep(b) })
}

// ByDay returns runs that each lie in one directory. That costs a request for each day, and finds what was
// added to the end of any, as by a recorder with a wrong clock.
func (rs SegmentRuns) ByDay() SegmentRuns {
	return rs.split(func(a, b object.Segment) bool { return path.Dir(a.Key) != path.Dir(b.Key) })
}

// SameEnds reports whether both skip the same keys.
func (rs SegmentRuns) SameEnds(other SegmentRuns) bool {
	return slices.EqualFunc(rs, other,
		func(a, b SegmentRun) bool { return a[0].Key == b[0].Key && a.last().Key == b.last().Key })
}

// Count returns how many objects the runs stand for.
func (rs SegmentRuns) Count() (n int) {
	for _, r := range rs {
		n += CountSegments(r...)
	}
	return n
}

// split cuts between the segments that are apart, and wherever the definition of a SegmentRun demands it.
func (rs SegmentRuns) split(apart func(a, b object.Segment) bool) (out SegmentRuns) {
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
