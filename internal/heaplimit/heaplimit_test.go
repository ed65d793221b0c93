package heaplimit

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"
)

func TestLimitFor(t *testing.T) {
	for _, c := range []struct{ wanted, live, limit int64 }{
		{100, 0, 100},
		{100, 80, 100},
		{100, 100, 130},
		{100, 1080, 1600},
		{math.MaxInt64, 1 << 40, math.MaxInt64},
	} {
		if got := limitFor(c.wanted, c.live); got != c.limit {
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
	t.Setenv("GOMEMLIMIT", "")
	Set(limit)
	defer Lift()
	held := make([]byte, listing)
	await("above the live heap", func(l int64) bool { return l > listing })
	runtime.KeepAlive(held)
	await("as it was set", func(l int64) bool { return l == limit })

	t.Setenv("GOMEMLIMIT", "16MiB")
	if Set(2 * limit); debug.SetMemoryLimit(-1) != limit {
		t.Errorf("the limit is %d, although GOMEMLIMIT has set %d", debug.SetMemoryLimit(-1), limit)
	}
}
