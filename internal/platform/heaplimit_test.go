package platform

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"
)

func TestHeapLimitFor(t *testing.T) {
	for _, c := range []struct{ wanted, live, limit int64 }{
		{100, 0, 100},
		{100, 80, 100},
		{100, 100, 130},
		{100, 1080, 1600},
		{math.MaxInt64, 1 << 40, math.MaxInt64},
	} {
		if got := heapLimitFor(c.wanted, c.live); got != c.limit {
			t.Errorf("limitFor(%d, %d) = %d, want %d", c.wanted, c.live, got, c.limit)
		}
	}
}

// TestFollowsLiveHeap: with a listing larger than the limit, a restore spent most of its time collecting
// garbage.
func TestFollowsLiveHeap(t *testing.T) {
	const limit, listing = 16 << 20, 64 << 20
	await := func(what string, ok func(limit int64) bool) {
		t.Helper()
		for range 10_000 {
			if runtime.GC(); ok(debug.SetMemoryLimit(-1)) {
				return
			}
		}
		t.Fatalf("the limit is %d, want it %s", debug.SetMemoryLimit(-1), what)
	}
	if wanted != 0 {
		t.Skip("the limit of a process is first set only once")
	}
	t.Setenv("GOMEMLIMIT", "16MiB")
	debug.SetMemoryLimit(limit) // as the runtime does when it starts
	SetHeapLimit(2 * limit)
	defer LiftHeapLimit()
	held := make([]byte, listing)
	await("above the live heap", func(l int64) bool { return l > listing })
	runtime.KeepAlive(held)
	await("that of GOMEMLIMIT", func(l int64) bool { return l == limit })

	t.Setenv("GOMEMLIMIT", "")
	SetHeapLimit(2 * limit)
	await("as it was set", func(l int64) bool { return l == 2*limit })
}
