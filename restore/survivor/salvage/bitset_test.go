package salvage

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestBitSetIsLikeSlice compares sparse and dense sets with a slice of flags.
func TestBitSetIsLikeSlice(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		size := 1 + rng.IntN(1<<rng.IntN(15))
		set, has := newBitSet(size), make([]bool, size)
		for range rng.IntN(1 << rng.IntN(10)) {
			added, removed := rng.IntN(size), rng.IntN(size)
			set.Add(added)
			has[added] = true
			set.Remove(removed)
			has[removed] = false
		}
		from, to := rng.IntN(size), rng.IntN(size+1)
		var want []int
		for i := from; i < to; i++ {
			if has[i] {
				want = append(want, i)
			}
		}
		got := slices.Collect(set.Within(from, to))
		if !slices.Equal(got, want) || set.Has(from) != has[from] {
			t.Fatalf("%d to %d of %d: got %v, want %v", from, to, size, got, want)
		}
	}
}
