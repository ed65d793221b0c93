package salvage

import (
	"cmp"
	"math"
	"slices"
)

// A place is where a record stands in etcd's history.
type place struct{ revision, sub int64 }

var endless = place{revision: math.MaxInt64}

func (p place) compare(q place) int {
	return cmp.Or(cmp.Compare(p.revision, q.revision), cmp.Compare(p.sub, q.sub))
}

func (p place) before(q place) bool { return p.compare(q) < 0 }

func (p place) next() place { return place{p.revision, p.sub + 1} }

func earlier(p, q place) place {
	if q.before(p) {
		return q
	}
	return p
}

func later(p, q place) place {
	if p.before(q) {
		return q
	}
	return p
}

// A span has the places from its first up to its end, which it excludes.
type span struct{ first, end place }

// revisions returns the span of whole revisions.
func revisions(first, last int64) span {
	return span{place{revision: first}, place{revision: last + 1}}
}

// spans are in order, and do not touch each other.
type spans []span

// after returns the index of the first span that ends after a place.
func (all spans) after(p place) int {
	i, _ := slices.BinarySearchFunc(all, p.next(), func(s span, p place) int { return s.end.compare(p) })
	return i
}

func (all spans) overlaps(s span) bool {
	i := all.after(s.first)
	return i < len(all) && all[i].first.before(s.end)
}

func (all spans) has(p place) bool { return all.overlaps(span{p, p.next()}) }

func (all *spans) add(s span) {
	if !s.first.before(s.end) {
		return
	}
	from := all.after(s.first)
	if from > 0 && (*all)[from-1].end == s.first {
		from--
	}
	to := from
	for ; to < len(*all) && !s.end.before((*all)[to].first); to++ {
		s = span{earlier(s.first, (*all)[to].first), later(s.end, (*all)[to].end)}
	}
	*all = slices.Replace(*all, from, to, s)
}

// gaps returns the parts of a span that are in none of these.
func (all spans) gaps(within span) (found spans) {
	for _, s := range all[all.after(within.first):] {
		if !s.first.before(within.end) {
			break
		}
		found.add(span{within.first, s.first})
		within.first = s.end
	}
	found.add(within)
	return found
}
