package changelog

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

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
// leases that ended in between. Pass only snapshots and segments that may be used. The error is *UnreachableError
// (fail.Unsafe).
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
