package dbfile

import (
	"math/rand/v2"
	"testing"

	"etcd-steward/integration/lab"
)

// TestPrefetchStaysInFile: no ID, count or position makes the prefetch panic. The files of the damage tests
// are too short to be prefetched.
func TestPrefetchStaysInFile(t *testing.T) {
	const pages, size = 8, minPageSize
	rng := rand.New(rand.NewPCG(lab.Seed(t), 1))
	for range 1000 {
		data := make([]byte, pages*size)
		for at := 0; at < len(data); at += 4 {
			order.PutUint32(data[at:], rng.Uint32()>>rng.IntN(33))
		}
		parent := page{b: make([]byte, size), count: 1 + rng.IntN(size/elementSize-1)}
		for i := range parent.count {
			order.PutUint64(parent.b[pageHeaderSize+i*elementSize+8:], rng.Uint64N(pages+2)-1)
		}
		w := walker{tree: &tree{data: data, meta: meta{PageSize: size, Pages: pages}}}
		for _, w.reverse = range []bool{false, true} {
			w.prefetchChildren(parent, rng.IntN(parent.count))
		}
	}
}
