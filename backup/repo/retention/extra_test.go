package retention

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
)

// withExtras returns 70 days of four regular backups each, and extra ones between them.
func withExtras(rng *rand.Rand) (regular, all []Item) {
	for hours := 70 * 24; hours >= 0; hours-- {
		it := item(now.Truncate(24 * time.Hour).Add(-time.Duration(hours) * time.Hour))
		switch {
		case hours%6 == 0:
			regular = append(regular, it)
		case rng.IntN(2) == 0:
			it.ID = it.ID.AsExtra()
		default:
			continue
		}
		all = append(all, it)
	}
	return regular, all
}

func afterPrune(p Policy, items []Item) (stay []Item) {
	for _, d := range Apply(p, items, now, nil) {
		if d.Keep {
			stay = append(stay, d.Item)
		}
	}
	return stay
}

func randomPolicy(rng *rand.Rand) Policy {
	return Policy{
		Last: 2 + rng.IntN(4), Hourly: rng.IntN(30), Daily: rng.IntN(9), Weekly: rng.IntN(5),
		Monthly: rng.IntN(3),
	}
}

// TestExtrasFillNoSlot: the same regular backups stay with and without extra ones, and of those only the ones
// with another reason.
func TestExtrasFillNoSlot(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		regular, all := withExtras(rng)
		p, isExtra := randomPolicy(rng), func(it Item) bool { return it.ID.IsExtra() }
		held := &all[slices.IndexFunc(all, isExtra)]
		held.KeptUntil = now.Add(time.Hour)
		checkPromises(t, p, all)
		want := append(afterPrune(p, regular), *held)
		if second := all[len(all)-2]; isExtra(second) { // one of the two newest
			want = append(want, second)
		}
		slices.SortFunc(want, func(a, b Item) int { return a.Time.Compare(b.Time) })
		if got := afterPrune(p, all); !slices.Equal(got, want) {
			t.Fatalf("seed %d, %v: %d stay, want %d", seed, p, len(got), len(want))
		}
	}
}

// TestExtrasAfterOlderPrune: a release that takes them for regular backups leaves one for each day, week and
// month. All of those periods still have one afterwards.
func TestExtrasAfterOlderPrune(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		_, all := withExtras(rng)
		p, marked := randomPolicy(rng), map[time.Time]object.SnapshotID{}
		p.Hourly = 0
		for i, it := range all {
			marked[it.Time], all[i].ID = it.ID, object.NewSnapshotID(it.Time)
		}
		left := afterPrune(p, all)
		for i, it := range left {
			left[i].ID = marked[it.Time]
		}
		stay := afterPrune(p, left)
		for _, r := range p.rules()[2:] {
			if got, want := newestPeriods(r, stay), newestPeriods(r, all); !slices.Equal(got, want) {
				t.Fatalf("seed %d, %v: backups are left of %v, want %v", seed, p, got, want)
			}
		}
	}
}

func newestPeriods(r rule, items []Item) (periods []string) {
	for _, it := range slices.Backward(items) {
		periods = append(periods, r.bucket(it.Time.UTC(), 0))
	}
	periods = slices.Compact(periods)
	return periods[:min(r.n, len(periods))]
}
