package retention

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// denseHistory has enough segments a day for folds. It may end in the future, and has gaps, steps of the
// clock, and backups that are locked, unverified or wrongly dated.
func denseHistory(rng *rand.Rand) (h history) {
	const step = 30 * time.Minute
	n := 50 + rng.IntN(700)
	at, line := ago(time.Duration(n+20-rng.IntN(50))*step), lineA
	lock, rarity := time.Duration(rng.IntN(2)*rng.IntN(100))*step, 5+rng.IntN(150)
	for i := range object.Revision(n) {
		switch at = at.Add(step); rng.IntN(400) {
		case 0:
			line.Cut++
		case 1:
			at = at.Add(-time.Duration(rng.IntN(50)) * step)
		case 2, 3:
			continue
		}
		h.segment(line, 3*i+2, 3*i+4, at)
		if rng.IntN(400) == 0 {
			h.segs[len(h.segs)-1].Modified = at.Add(-100 * step) // the name is dated too late
		}
		if rng.IntN(rarity) == 0 {
			taken := at.Add(-time.Duration(rng.IntN(2)*rng.IntN(20)) * step)
			h.snapshot(line, 3*i+2+object.Revision(rng.IntN(3)), taken)
			it := &h.items[len(h.items)-1]
			it.Counts, it.RetainUntil = rng.IntN(5) > 0, taken.Add(lock)
		}
	}
	for i := range h.segs {
		if s := &h.segs[i]; s.Modified.IsZero() {
			s.Modified = s.ID.Time()
		}
	}
	return h
}

// membersOf returns the segments that s stands for.
func (h *history) membersOf(s object.Segment) []object.Segment {
	i, _ := slices.BinarySearchFunc(h.segs, s.First,
		func(m object.Segment, first object.Revision) int { return int(m.First - first) })
	return h.segs[i : i+repo.CountSegments(s)]
}

// foldedFor returns the segments with all folds that are not mixed.
func (h *history) foldedFor(p Policy) []object.Segment {
	segs := repo.FoldSequences(h.segs, repo.EveryFold)
	for {
		mixed := MixedFolds(p, h.items, segs, now, nil)
		if len(mixed) == 0 {
			return segs
		}
		i := slices.IndexFunc(segs, func(s object.Segment) bool { return mixed[s.Fold] })
		segs = slices.Replace(segs, i, i+1, h.membersOf(segs[i])...)
	}
}

// TestFoldsDecideAlike checks that folds change no decision, no reason, and not the number that is overdue.
func TestFoldsDecideAlike(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	folds := map[bool]int{} // by whether they stay
	for round := range 400 {
		h := denseHistory(rng)
		p := Policy{
			Last: 1 + rng.IntN(3), Daily: rng.IntN(4),
			AnyMoment: time.Duration(min(1, rng.IntN(4))*rng.IntN(120)) * time.Hour,
		}
		plain, folded := Apply(p, h.items, now, nil), Apply(p, h.items, now, nil)
		want, got := Moments(p, plain, h.segs, now), Moments(p, folded, h.foldedFor(p), now)
		var single []SegmentDecision
		for _, d := range got {
			for _, s := range h.membersOf(d.Segment) {
				single = append(single, SegmentDecision{Segment: s, Keep: d.Keep, Why: d.Why})
			}
			if d.Segment.Fold != nil {
				folds[d.Keep]++
			}
		}
		if !slices.Equal(single, want) || !reflect.DeepEqual(folded, plain) {
			t.Fatalf("round %d, %s: the decisions differ", round, p)
		}
		a, b := OverdueMoments(p, folded, got, now, nil), OverdueMoments(p, plain, want, now, nil)
		if a != b {
			t.Fatalf("round %d, %s: %d segments are overdue, want %d", round, p, a, b)
		}
	}
	if folds[true] < 200 || folds[false] < 200 {
		t.Errorf("only %d folds stayed and %d were removed as a whole", folds[true], folds[false])
	}
}
