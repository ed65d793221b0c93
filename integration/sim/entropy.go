package sim

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// entropy replaces crypto/rand.Reader. Its bytes depend on the seed, the time, and the earlier reads of that
// length at that time. With one stream, every later ID would depend on how far the goroutines of a killed
// process have come.
type entropy struct {
	seed uint64

	mu    sync.Mutex
	at    time.Time
	reads map[int]int // by length
}

func (e *entropy) Read(p []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if now := time.Now(); !now.Equal(e.at) {
		e.at, e.reads = now, map[int]int{}
	}
	e.reads[len(p)]++
	key := sha256.Sum256(fmt.Append(nil, e.seed, e.at.UnixNano(), len(p), e.reads[len(p)]))
	return rand.NewChaCha8(key).Read(p)
}
