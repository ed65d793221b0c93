// Package heaplimit keeps Go's soft memory limit above the memory that is in use.
//
// The limit is chosen for streams, whose memory is constant. A listing grows with the repository. Once it
// fills the limit, the garbage collector runs without a pause, and frees nothing that a later run would not.
package heaplimit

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

// Set sets the limit in bytes, unless GOMEMLIMIT has. After each garbage collection, either limit is raised
// as far as the live heap needs, or lowered again.
func Set(limit int64) {
	mu.Lock()
	defer mu.Unlock()
	switch {
	case os.Getenv("GOMEMLIMIT") == "":
		wanted = limit
	case wanted == 0:
		wanted = debug.SetMemoryLimit(-1)
	}
	debug.SetMemoryLimit(wanted)
	following.Do(follow)
}

// Lift removes the limit, also that of GOMEMLIMIT.
func Lift() {
	mu.Lock()
	defer mu.Unlock()
	wanted = math.MaxInt64
	debug.SetMemoryLimit(wanted)
}

// follow adjusts the limit after the next garbage collection, and after each one that follows.
func follow() {
	// With a pointer in it, the object does not share its allocation with others that may stay alive.
	runtime.AddCleanup(new(*byte), func(struct{}) {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		mu.Lock()
		defer mu.Unlock()
		debug.SetMemoryLimit(limitFor(wanted, int64(live[0].Value.Uint64())))
		follow()
	}, struct{}{})
}

// limitFor returns the wanted limit until four fifths of it are live. Each further byte raises it by one and
// a half, so that the work of a collection stays in proportion to what it frees.
func limitFor(wanted, live int64) int64 {
	return wanted + max(0, live-wanted/5*4)*3/2
}
