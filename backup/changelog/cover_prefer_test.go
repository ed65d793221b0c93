package changelog

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// TestPrefer: segments that the store received first are preferred, every reachable revision stays reachable,
// and no segment without a new revision is chosen.
func TestPrefer(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range 300 {
		var segs []object.Segment
		for i := range rng.IntN(30) {
			s := seg(0, 0)
			s.First = 1 + object.Revision(rng.Int64N(60))
			s.Last = s.First + object.Revision(rng.Int64N(12))
			s.Modified = epoch.Add(time.Duration(rng.IntN(10)) * time.Second)
			s.Key = string(rune('a' + i))
			segs = append(segs, s)
		}
		first, rest := PreferOldest(segs)
		if !inOrder(first) || !inOrder(rest) {
			t.Fatalf("not in the order of SortSegments: %v, %v", first, rest)
		}
		if len(first)+len(rest) != len(segs) {
			t.Fatalf("%d and %d of %d", len(first), len(rest), len(segs))
		}
		held := map[object.Revision]bool{}
		byAge := slices.Clone(segs)
		slices.SortStableFunc(byAge, ByAge)
		for _, s := range byAge { // the definition
			adds := false
			for r := s.First; r <= s.Last; r++ {
				adds = adds || !held[r]
				held[r] = true
			}
			if chosen := slices.ContainsFunc(first,
				func(o object.Segment) bool { return o.Key == s.Key }); chosen != adds {
				t.Fatalf("segment %s, %d-%d: preferred %v, adds revisions %v", s.Key, s.First, s.Last, chosen,
					adds)
			}
		}
	}
}

// TestCoverCost: covers, windows, overlaps and orphans of 100,000 overlapping segments take a bounded number
// of steps each. Steps are counted, not timed.
func TestCoverCost(t *testing.T) {
	const n = 100_000
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	segs := make([]object.Segment, n)
	for i := range segs {
		first := 2 + object.Revision(rng.Int64N(10_000))
		segs[i] = object.Segment{
			Timeline: line, First: first, Last: first + object.Revision(rng.Int64N(10_000)),
			ID: seg(1, 1).ID, Modified: epoch.Add(time.Duration(i)),
		}
	}
	u := newUnclaimed(segs)
	for _, s := range segs {
		u.claimRange(s.First, s.Last)
	}
	if least, most := n/2, 8*n; u.steps < least || u.steps > most { // most begin in a claimed piece
		t.Errorf("%d steps to claim %d segments, want %d to %d", u.steps, n, least, most)
	}
	first, _ := PreferOldest(segs)
	if len(first) > 20_000 {
		t.Errorf("%d segments of 20,000 revisions are preferred", len(first))
	}
	if pairs := len(Overlaps(segs)); pairs >= n {
		t.Errorf("%d pairs of %d segments are compared", pairs, n)
	}
	ws := Windows([]Snapshot{snap(1, 1)}, segs)
	if len(ws) != 1 || ws[0].Segments != n || len(Orphans([]Snapshot{snap(1, 1)}, segs)) != 0 {
		t.Errorf("windows %+v", ws)
	}
}
