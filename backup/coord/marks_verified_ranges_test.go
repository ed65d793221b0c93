package coord

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// TestMergeRanges compares merged ranges with the last checks of each revision, in random order.
func TestMergeRanges(t *testing.T) {
	seed := lab.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	levels := []string{LevelBytes, LevelContent, LevelRebuilt, LevelProven}
	type kind struct {
		level string
		ok    bool
	}
	for range 200 {
		var marks []VerifiedRange
		model := map[object.Revision]map[kind]time.Time{}
		for i := range 30 {
			c := VerifiedRange{
				First: object.Revision(1 + rng.IntN(40)), Level: levels[rng.IntN(4)],
				OK: rng.IntN(3) > 0, At: time.Unix(int64(i), 0), Host: "h",
			}
			c.Last = c.First + object.Revision(rng.IntN(20))
			if !c.OK {
				c.Problem = "bad"
			}
			marks = mergeRanges(marks, []VerifiedRange{c})
			for r := c.First; r <= c.Last; r++ {
				if model[r] == nil {
					model[r] = map[kind]time.Time{}
				}
				for k := range model[r] {
					if c.OK && !k.ok && rangeRank(k.level) <= rangeRank(c.Level) || !c.OK && k.ok &&
						rangeRank(k.level) >= rangeRank(c.Level) {
						delete(model[r], k)
					}
				}
				model[r][kind{c.Level, c.OK}] = c.At
			}
		}
		strongest := StrongestRanges(marks)
		for i := 1; i < len(strongest); i++ {
			if strongest[i].First <= strongest[i-1].Last {
				t.Fatalf("overlapping ranges: %+v", strongest)
			}
		}
		for r := object.Revision(1); r < 62; r++ {
			var want VerifiedRange
			for _, ok := range []bool{true, false} { // a problem outweighs every proof
				for _, level := range levels {
					if at, known := model[r][kind{level, ok}]; known {
						want = VerifiedRange{Level: level, OK: ok, At: at}
					}
				}
			}
			i := slices.IndexFunc(strongest, func(v VerifiedRange) bool {
				return v.First <= r && r <= v.Last
			})
			got := VerifiedRange{}
			if i >= 0 {
				got = strongest[i]
			}
			if got.Level != want.Level || got.OK != want.OK || !got.At.Equal(want.At) {
				t.Fatalf("revision %d: got %+v, want %+v of %+v", r, got, want, marks)
			}
		}
	}
}
