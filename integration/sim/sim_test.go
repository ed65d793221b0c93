package sim

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/storetest"
)

// TestMain saves a third of the CPU time: a run has one busy goroutine at a time, and little live memory.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

// simulate runs a seed as a subtest, which fails if an invariant is violated.
func simulate(t *testing.T, seed uint64, verbose bool) (res Result) {
	t.Run(fmt.Sprint(seed), func(t *testing.T) {
		o := Options{Seed: seed, Dir: memoryDir(t), Spool: t.TempDir()}
		if verbose {
			o.Log = slog.NewTextHandler(os.Stdout, nil)
		}
		if res = Run(t, o); verbose {
			fmt.Println(strings.Join(res.Trace, "\n"))
		}
		if len(res.Violations) > 0 {
			t.Errorf("%s\nrepeat it: STEWARD_SEED=%d go test -v -run '^TestSeeds$' ./integration/sim",
				strings.Join(res.Violations, "\n"), seed)
		}
	})
	return res
}

// expected must each happen in some run: otherwise the simulation no longer tests what it claims to.
var expected = []string{
	"killed", "cut off or reconnected", "full or freed", "stopped or started", "compacted",
	"snapshot succeeded", "snapshot failed", "compaction succeeded", "compaction failed", "prune succeeded",
	"prune failed", "backup removed", "segment removed", "signal gap", "gap listed", "restored",
	"plan done", "plan rolling back", "plan rolled back", "open plan failed", "machine replaced",
	"caught up by snapshot", "caught up by staggered watches",
}

func TestSeeds(t *testing.T) {
	if seed, err := strconv.ParseUint(os.Getenv("STEWARD_SEED"), 10, 64); err == nil {
		simulate(t, seed, true)
		return
	}
	lab.SkipShort(t)
	first, n := uint64(1), uint64(20)
	if lab.Soaking() {
		first, n = lab.Seed(t)>>1, 10_000
	}
	counts := map[string]int{}
	for i := range n {
		for kind, times := range simulate(t, first+i, false).Counts {
			counts[kind] += times
		}
	}
	if !lab.Soaking() {
		return
	}
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%7d %s", counts[kind], kind)
	}
	want := slices.Clone(expected)
	for _, f := range storetest.AllFaults() {
		want = append(want, "store fault: "+string(f))
	}
	for _, kind := range want {
		if counts[kind] == 0 {
			t.Errorf("%q never happened", kind)
		}
	}
}

// TestSeedRepeats compares every request of two runs: its process, its key and its time to the nanosecond.
func TestSeedRepeats(t *testing.T) {
	lab.System(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4)) // so that goroutines do race
	n := uint64(8)
	if lab.Soaking() {
		n = 500
	}
	var other []string
	for seed := range n {
		a, b := simulate(t, seed, false).Trace, simulate(t, seed, false).Trace
		if slices.Equal(a, other) {
			t.Fatalf("seeds %d and %d have the same trace", seed-1, seed)
		}
		if other = a; slices.Equal(a, b) {
			continue
		}
		i := 0
		for i < min(len(a), len(b)) && a[i] == b[i] {
			i++
		}
		around := func(trace []string) string {
			return strings.Join(trace[max(0, i-5):min(i+3, len(trace))], "\n")
		}
		t.Errorf("seed %d: line %d differs:\n%s\n\nsecond run:\n%s", seed, i, around(a), around(b))
	}
}
