package platform

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// The limit belongs to the process, and so does this state.
var (
	mu        sync.Mutex
	wanted    int64
	following sync.Once
)

// SetHeapLimit sets the limit in bytes, unless GOMEMLIMIT has. After each garbage collection, either limit is
// raised as far as the live heap needs, or lowered again.
func SetHeapLimit(limit int64) {
	mu.Lock()
	defer mu.Unlock()
	switch {
	case os.Getenv("GOMEMLIMIT") == "":
		wanted = limit
	case wanted == 0:
		wanted = debug.SetMemoryLimit(-1)
	}
	debug.SetMemoryLimit(wanted)
	following.Do(followLiveHeap)
}

// LiftHeapLimit removes the limit, also that of GOMEMLIMIT.
func LiftHeapLimit() {
	mu.Lock()
	defer mu.Unlock()
	wanted = math.MaxInt64
	debug.SetMemoryLimit(wanted)
}

// followLiveHeap adjusts the limit after the next garbage collection, and after each one that follows.
func followLiveHeap() {
	// With a pointer in it, the object does not share its allocation with others that may stay alive.
	runtime.AddCleanup(new(*byte), func(struct{}) {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		mu.Lock()
		defer mu.Unlock()
		debug.SetMemoryLimit(heapLimitFor(wanted, int64(live[0].Value.Uint64())))
		followLiveHeap()
	}, struct{}{})
}

// heapLimitFor returns the wanted limit until four fifths of it are live. Each further byte raises it by one
// and a half, so that the work of a collection stays in proportion to what it frees.
func heapLimitFor(wanted, live int64) int64 {
	return wanted + max(0, live-wanted/5*4)*3/2
}
