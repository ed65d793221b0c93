package changelog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Snapshot is a full snapshot to build on.
type Snapshot struct {
	repo.Entry
	// Compact is the revision below which its history is gone; UnknownCompact if its manifest was not read. A
	// snapshot also gives the revisions between Compact and its own: newer records are removed (a rewind).
	Compact object.Revision
}

// UnknownCompact is the Compact of a snapshot whose manifest was not read. It cannot be rewound.
const UnknownCompact object.Revision = -1

// oldest returns the first revision that the snapshot alone gives.
func (s Snapshot) oldest() object.Revision {
	if s.Compact == UnknownCompact {
		return s.Revision
	}
	return max(1, min(s.Compact, s.Revision))
}

// SnapshotsOf returns a catalog's complete snapshots. None can be rewound, as only names are known.
func SnapshotsOf(c *repo.Catalog) []Snapshot {
	var out []Snapshot
	for _, e := range c.Backups() {
		out = append(out, Snapshot{Entry: e, Compact: UnknownCompact})
	}
	return out
}

// span is a range of revisions, both ends included.
type span struct{ from, to object.Revision }

// mergeSpans merges segments, in the order of object.SortSegments and of one timeline, into ranges without a
// hole.
func mergeSpans(segs []object.Segment) []span {
	var out []span
	for _, s := range segs {
		if n := len(out); n > 0 && s.First <= out[n-1].to+1 {
			out[n-1].to = max(out[n-1].to, s.Last)
			continue
		}
		out = append(out, span{s.First, s.Last})
	}
	return out
}

// reachFrom returns how far a snapshot of revision r can be taken forward with the spans.
func reachFrom(spans []span, r object.Revision) object.Revision {
	// The last span that begins at or before r+1: those before it end earlier.
	i, _ := slices.BinarySearchFunc(spans, r+2,
		func(s span, at object.Revision) int { return cmp.Compare(s.from, at) })
	if i == 0 {
		return r
	}
	return max(r, spans[i-1].to)
}

// Reach returns a function that says how far a snapshot of a revision can be taken forward with segments of
// one timeline.
func Reach(segs []object.Segment) func(object.Revision) object.Revision {
	spans := mergeSpans(object.Sorted(segs))
	return func(r object.Revision) object.Revision { return reachFrom(spans, r) }
}

// onTimeline returns the snapshots and the segments of one timeline, sorted. The segments can be those
// of the caller.
func onTimeline(t object.Timeline, snaps []Snapshot, segs []object.Segment) ([]Snapshot, []object.Segment) {
	snaps = slices.DeleteFunc(slices.Clone(snaps), func(s Snapshot) bool { return s.Timeline != t })
	slices.SortFunc(snaps, func(a, b Snapshot) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.ID, b.ID))
	})
	return snaps, object.OnTimeline(object.Sorted(segs), t)
}

// Overlaps returns pairs of segments that share revisions: each segment with the one before it that reaches
// furthest. If all pairs agree (Agree), no two segments of a chain disagree.
func Overlaps(segs []object.Segment) [][2]object.Segment {
	segs = object.Sorted(segs)
	var out [][2]object.Segment
	furthest := 0
	for i := 1; i < len(segs); i++ {
		same := segs[i].Timeline == segs[furthest].Timeline
		if same && segs[i].First <= segs[furthest].Last {
			out = append(out, [2]object.Segment{segs[furthest], segs[i]})
		}
		if !same || segs[i].Last > segs[furthest].Last {
			furthest = i
		}
	}
	return out
}

// CoverPlan is what a restore point is rebuilt from.
type CoverPlan struct {
	Timeline object.Timeline
	Revision object.Revision
	Snapshot Snapshot
	// Segments in the order in which they are applied. They overlap where that saves one. Events at or below
	// what has been applied are skipped, as are those above Revision.
	Segments []object.Segment
	// Rewind means that the snapshot is newer than Revision: later records are removed. The snapshot's leases
	// are those of its own revision; leases that ended in between are unknown.
	Rewind bool
}

// Bytes returns how much the plan downloads.
func (p CoverPlan) Bytes() int64 {
	n := p.Snapshot.Data.Size
	for _, s := range p.Segments {
		n += s.Size
	}
	return n
}

// Cover chooses how to reach a revision: with the snapshot of that very revision; otherwise with the newest
// one below it and the fewest segments; otherwise with the nearest one above that still holds it. The last
// would often be the cheapest, but whatever the log does not hold would then be too new: users, roles, and
// leases that ended in between. Pass only snapshots and segments that may be used. The error is
// *UnreachableError (fail.Unsafe).
func Cover(snaps []Snapshot, segs []object.Segment, t object.Timeline, r object.Revision) (CoverPlan, error) {
	snaps, segs = onTimeline(t, snaps, segs)
	plan := CoverPlan{Timeline: t, Revision: r}
	below := -1
	for i, s := range snaps {
		if s.Revision <= r {
			below = i
		}
	}
	if below >= 0 {
		if chain, ok := fewest(segs, snaps[below].Revision, r); ok {
			plan.Snapshot, plan.Segments = snaps[below], chain
			return plan, nil
		}
	}
	for _, s := range snaps[below+1:] {
		if s.oldest() <= r {
			plan.Snapshot, plan.Rewind = s, true
			return plan, nil
		}
	}
	return CoverPlan{}, unreachable(windowsOf(snaps, segs), t, r)
}

// fewest chooses segments that hold every revision above `from` up to `to`. Always taking the one that
// reaches furthest gives the fewest.
func fewest(segs []object.Segment, from, to object.Revision) (chain []object.Segment, ok bool) {
	var chosen []int // a chain that grew in steps would leave several times its size as garbage
	for i := 0; from < to; {
		best := -1
		for ; i < len(segs) && segs[i].First <= from+1; i++ {
			if segs[i].Last > from && (best < 0 || further(segs[i], segs[best], to)) {
				best = i
			}
		}
		if best < 0 {
			return nil, false
		}
		chosen, from = append(chosen, best), segs[best].Last
	}
	chain = slices.Grow(chain, len(chosen))
	for _, i := range chosen {
		chain = append(chain, segs[i])
	}
	return chain, true
}

// further reports whether one segment reaches further towards a revision than another. If both reach equally
// far, the one that the store received first is preferred.
func further(s, than object.Segment, to object.Revision) bool {
	if a, b := min(s.Last, to), min(than.Last, to); a != b {
		return a > b
	}
	return ByAge(s, than) < 0
}

// UnreachableError is returned for a restore point that cannot be reached.
type UnreachableError struct {
	Timeline object.Timeline
	Revision object.Revision
	// Below and Above are the nearest restore points on either side; 0: none.
	Below, Above object.Revision
}

// Error implements error.
func (u *UnreachableError) Error() string {
	switch {
	case u.Below == 0 && u.Above == 0:
		return fmt.Sprintf("revision %d: no snapshot of timeline %s", u.Revision, u.Timeline)
	case u.Below == 0:
		return fmt.Sprintf("revision %d is before the first restore point of timeline %s, %d", u.Revision,
			u.Timeline, u.Above)
	case u.Above == 0:
		return fmt.Sprintf("revision %d is after the last restore point of timeline %s, %d", u.Revision,
			u.Timeline, u.Below)
	}
	return fmt.Sprintf("revision %d lies in a gap of timeline %s: %d to %d were not recorded", u.Revision,
		u.Timeline, u.Below+1, u.Above-1)
}

// unreachable refuses a revision that is in none of its timeline's windows, which are in order.
func unreachable(ws []Window, t object.Timeline, r object.Revision) error {
	u := &UnreachableError{Timeline: t, Revision: r}
	for _, w := range ws {
		if w.From > r {
			u.Above = w.From
			break
		}
		u.Below = w.To
	}
	return fail.Refused(u, u.nearestHint())
}

func (u *UnreachableError) nearestHint() hint.Text {
	var take []string
	for _, r := range []object.Revision{u.Below, u.Above} {
		if r > 0 {
			take = append(take, fmt.Sprintf("--to-revision %d", r))
		}
	}
	if len(take) == 0 {
		return noneHint
	}
	return hint.F("the nearest restore points: %s", strings.Join(take, ", or "))
}

// PreferOldest splits the segments of one timeline into those with a revision that no segment received
// earlier by the store has, and the rest. The rest adds no revision, so whatever is put beside a log later is
// neither needed nor chosen. Both are in the order of object.SortSegments.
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
