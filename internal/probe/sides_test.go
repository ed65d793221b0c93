package probe

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"etcd-steward/integration/lab"
)

// A truth is a cluster of which the test knows who has which data.
type truth struct {
	view    *View
	variant map[uint64]int // by member; 0 is that of the majority
	// evident says that the survey has all that it takes to tell the variants apart.
	evident bool
}

// generate surveys a cluster that writes meanwhile. Members answer in any order, lag, are silent, or give no
// hash. Those of a minority can lack writes, have more, or differ only in a value.
func generate(rng *rand.Rand, mayDiffer bool) truth {
	n := 3 + 2*rng.IntN(2)
	pace := []int{0, 1, 50}[rng.IntN(3)] // entries between two answers
	w := truth{view: new(View), variant: map[uint64]int{}, evident: rng.IntN(2) == 0}
	for i := 0; mayDiffer && i < n/2; i++ {
		w.variant[uint64(1+rng.IntN(n))] = 1 + rng.IntN(3)
	}
	revisionAt := func(id, index uint64) int64 { // every seventh entry changes no key
		return int64(index-index/7) + []int64{0, -30, 30, 0}[w.variant[id]]
	}
	leader := uint64(1 + rng.IntN(n))
	committed := uint64(10000)
	lag := map[uint64]uint64{}
	read := func(id uint64) Again {
		committed += uint64(rng.IntN(pace + 1))
		applied := committed - lag[id]
		uncounted := uint64(rng.IntN(min(pace, 1) + 1))
		committed += uncounted
		return Again{
			Revision: revisionAt(id, applied+uncounted), Index: committed, Applied: applied, Term: 3,
			Leader: leader,
		}
	}
	for _, i := range rng.Perm(n) {
		id := uint64(i + 1)
		lag[id] = uint64(rng.IntN(2) * rng.IntN(100))
		first := read(id)
		a := Answer{
			ClusterID: 7, MemberID: id, Leader: leader, Term: 3, Quorum: true,
			Revision: first.Revision, Index: first.Index, Applied: first.Applied,
		}
		if w.evident || rng.IntN(2) == 0 {
			a.Hash = &Hash{Revision: 5000, Sum: uint32(w.variant[id])}
		}
		if w.evident || rng.IntN(6) > 0 {
			w.view.Answers = append(w.view.Answers, a)
		}
	}
	for _, i := range rng.Perm(len(w.view.Answers)) {
		w.view.Answers[i].After = read(w.view.Answers[i].MemberID)
	}
	return w
}

func eachTruth(t *testing.T, mayDiffer bool, check func(truth, Grouping) string) {
	t.Helper()
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range 10000 {
		w := generate(rng, mayDiffer)
		wrong := check(w, SidesOf(w.view))
		if wrong != "" {
			t.Fatalf("%s\nvariants %v in %+v", wrong, w.variant, w.view.Answers)
		}
	}
}

func TestLoadAndLagAreNoDifference(t *testing.T) {
	eachTruth(t, false, func(w truth, c Grouping) string {
		if c.IsSplit() || len(c.Sides[0]) != len(w.view.Answers) {
			return "members with one history are split"
		}
		return ""
	})
}

func TestSidesAreVariants(t *testing.T) {
	eachTruth(t, true, func(w truth, c Grouping) string {
		for _, d := range c.Differences {
			if d.Certain && w.variant[d.A.MemberID] == w.variant[d.B.MemberID] {
				return "a certain difference is false"
			}
		}
		for _, a := range w.view.Answers {
			differs := w.variant[a.MemberID] != 0
			if w.evident && (c.Sides[0].Has(a.MemberID) == differs ||
				c.Suspects().Has(a.MemberID) != differs) {
				return fmt.Sprint("member ", a.MemberID, " is on the wrong side")
			}
		}
		return ""
	})
}

func TestStoreOverrulesNumbers(t *testing.T) {
	eachTruth(t, true, func(w truth, c Grouping) string {
		if !w.evident {
			return ""
		}
		stored := w.variant[w.view.Answers[0].MemberID]
		speaker := c.Speaker(func(s Side) bool { return w.variant[s[0].MemberID] != stored })
		if slices.ContainsFunc(speaker, func(a *Answer) bool {
			return w.variant[a.MemberID] != stored
		}) {
			return "the speaker contradicts the store"
		}
		if w.variant[c.Speaker(func(Side) bool { return true })[0].MemberID] != 0 {
			return "a minority speaks, although no side continues the store"
		}
		return ""
	})
}

func TestMemberStates(t *testing.T) {
	behind := func(a *Answer) {
		a.Quorum = false
		a.Applied, a.After.Applied = 90, 90
		a.Revision, a.After.Revision = 40, 40
	}
	for name, c := range map[string]struct {
		change func(*Answer)
		want   MemberState
	}{
		"well":                {func(*Answer) {}, MemberSound},
		"silent":              {func(a *Answer) { a.Err = io.EOF }, MemberUnknown},
		"one write less":      {func(a *Answer) { a.Revision, a.After.Revision = 49, 49 }, MemberUnknown},
		"fewer writes":        {func(a *Answer) { a.Revision, a.After.Revision = 20, 20 }, MemberDiverged},
		"more writes":         {func(a *Answer) { a.Revision, a.After.Revision = 80, 80 }, MemberDiverged},
		"fewer, asked sooner": {func(a *Answer) { behind(a); a.Quorum = true; a.After.Revision = 10 }, MemberDiverged},
		"hung disk":           {behind, MemberStuck},
		"partition":           {func(a *Answer) { behind(a); a.After.Leader = 0 }, MemberCutOff},
		"forced": {func(a *Answer) {
			a.Members = []Member{{ID: 3}}
			a.Leader, a.After.Leader = 3, 3
			a.Term, a.After.Term = 9, 9
		}, MemberDiverged},
	} {
		v := new(View)
		for id := range uint64(3) {
			v.Answers = append(v.Answers, Answer{
				MemberID: id + 1, Leader: 1, Quorum: true, Revision: 50, Index: 100, Applied: 100,
				After: Again{Leader: 1, Revision: 50, Index: 100, Applied: 100},
			})
		}
		c.change(&v.Answers[2])
		got := SidesOf(v)
		if got.StateOf(3) != c.want || got.StateOf(2) != MemberSound {
			t.Errorf("%s: states %d and %d, want %d and a sound one", name, got.StateOf(3), got.StateOf(2), c.want)
		}
	}
}
