package salvage

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
)

// firstWrite is the revision of a cluster's first write.
const firstWrite = 2

// A history has one copy of each record that was found, in order, and knows where records may be lost.
type history struct {
	records   []record
	compacted int64 // the revision of the last compaction
	anchors   []anchor
	// vouched is where the best tree has every record.
	vouched spans
	// torn has the revisions of records that were dropped.
	torn spans
	// lastTorn has the last such revision of each key.
	lastTorn map[string]int64
	// gaps are where no tree and no snapshot shows what there was.
	gaps spans
}

// newest returns the last revision that any page knows.
func (h *history) newest() int64 {
	if len(h.records) == 0 {
		return max(h.compacted, 1)
	}
	return max(h.compacted, h.records[len(h.records)-1].revision)
}

// isLogged reports whether the log has the entry that made a record, and so all later ones.
func (h *history) isLogged(r *record) bool {
	return len(h.anchors) > 0 && r.revision >= h.anchors[0].revision
}

// isAnchored reports whether exactly one entry can have made a record.
func (h *history) isAnchored(r *record) bool {
	_, found := slices.BinarySearchFunc(h.anchors, r.revision, func(a anchor, revision int64) int {
		return cmp.Compare(a.revision, revision)
	})
	return found
}

// mayLack reports whether a revision can have had a record that matters and was not found.
func (h *history) mayLack(revision int64) bool {
	at := place{revision: revision}
	if revision > h.compacted {
		return revision > h.newest() || h.gaps.has(at)
	}
	return !h.vouched.has(at) || h.torn.has(at)
}

// newHistory takes the records of the scan. older is the span of a snapshot whose records are among them.
func newHistory(s *scan, c cover, older span, compacted int64, log *survey) *history {
	h := &history{records: s.records, compacted: compacted, vouched: c.main, lastTorn: map[string]int64{}}
	witnesses := []span{older}
	for _, l := range slices.AppendSeq(s.inline, maps.Values(s.leaves)) {
		witnesses = append(witnesses, l.span)
	}
	s.records, s.leaves, s.branches = nil, nil, nil // their memory is needed for the keys
	h.merge(newCensus(witnesses), c, log)
	h.anchors = log.anchors(h.records)
	h.dropTorn(log)
	known := slices.Clone(c.all)
	known.add(span{end: c.start})
	known.add(older)
	h.findGaps(known)
	return h
}

// merge keeps the best copy of each record. etcd only ever appends records and compacts them. So a record was
// compacted if a leaf or a tree lacks it that has records on both sides of it.
func (h *history) merge(witnesses *census, c cover, log *survey) {
	slices.SortFunc(h.records, func(a, b record) int {
		return cmp.Or(a.place().compare(b.place()), cmp.Compare(b.origin, a.origin))
	})
	kept := h.records[:0]
	for rest := h.records; len(rest) > 0; {
		at, n := rest[0].place(), 1
		for n < len(rest) && rest[n].place() == at {
			n++
		}
		r, best := chooseCopy(rest[:n], log), rest[0].origin
		linked := slices.ContainsFunc(rest[:n], func(r record) bool { return r.origin == otherTree })
		lacking := witnesses.spanning(at) > n || c.all.has(at) && !linked
		r.origin, r.compacted = best, at.revision <= h.compacted && best != mainTree && lacking
		kept, rest = append(kept, r), rest[n:]
	}
	h.records = kept
}

// chooseCopy prefers a copy that a checksum vouches for: that of the log, or of a snapshot.
func chooseCopy(copies []record, log *survey) record {
	first := copies[0]
	if !slices.ContainsFunc(copies[1:], func(r record) bool { return !bytes.Equal(r.value, first.value) }) {
		return first
	}
	for _, r := range copies {
		if r.origin == olderSnapshot || log.asks(&r) {
			return r
		}
	}
	first.disputed = true
	return first
}

// dropTorn removes the records that the log should have made, and did not. A value that spans several pages
// has lost one of them.
func (h *history) dropTorn(log *survey) {
	if len(h.anchors) == 0 {
		return
	}
	first, reach := h.anchors[0], int64(mostRevision)
	if log.short {
		reach = h.anchors[len(h.anchors)-1].revision
	}
	for i := range h.records {
		r := &h.records[i]
		if first.revision < r.revision && r.revision <= reach && log.contradicts(r) {
			h.torn.add(revisions(r.revision, r.revision))
			h.lastTorn[string(r.keyValue().Key)] = r.revision
		}
	}
	h.records = slices.DeleteFunc(h.records, func(r record) bool {
		return h.torn.has(r.place()) && log.contradicts(&r)
	})
}

// findGaps uses that no revision above the compaction is ever removed.
func (h *history) findGaps(known spans) {
	h.gaps = known.gaps(revisions(firstWrite, h.compacted))
	next := place{revision: max(h.compacted+1, firstWrite)}
	for i := range h.records {
		at := h.records[i].place()
		if at.before(next) {
			continue
		}
		if next.sub > 0 && at.revision > next.revision { // nothing tells how many changes a revision had
			next = place{revision: next.revision + 1}
		}
		h.gaps.add(span{next, at})
		next = at.next()
	}
	for _, s := range h.torn {
		h.gaps.add(s)
	}
}

// A census counts the spans that have a place.
type census struct{ firsts, ends []place }

func newCensus(all []span) *census {
	c := &census{}
	for _, s := range all {
		c.firsts, c.ends = append(c.firsts, s.first), append(c.ends, s.end)
	}
	slices.SortFunc(c.firsts, place.compare)
	slices.SortFunc(c.ends, place.compare)
	return c
}

// spanning must be asked in ascending order.
func (c *census) spanning(at place) int {
	for len(c.firsts) > 0 && !at.before(c.firsts[0]) {
		c.firsts = c.firsts[1:]
	}
	for len(c.ends) > 0 && !at.before(c.ends[0]) {
		c.ends = c.ends[1:]
	}
	return len(c.ends) - len(c.firsts)
}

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
