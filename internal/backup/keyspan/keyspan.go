// Package keyspan divides the keys of a db file into short ranges, and reads those back from etcd.
//
// etcd counts all keys of a range for each page of it, so paging through a single range would take quadratic
// time. The ranges begin at sampled keys: sorting all of them would take memory or many passes.
package keyspan

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

const (
	// meanBytes is the mean size of a span. One in nine million is more than 16 times as large.
	meanBytes = 512 << 10
	// keyBytes is about what a key takes in etcd's memory, beside its record, while it is served.
	keyBytes = 256
	// readers is enough for etcd to work on one span while another is sent and a third is compared.
	readers = 3
)

// Spans has the first key of each span, in order. A span ends where the next one begins.
type Spans [][]byte

// Split returns spans that cover all possible keys.
func Split(ctx context.Context, f *dbfile.File, at revision.Revision) (Spans, error) {
	s := Spans{{0}}
	// Every nth record could be of the same few keys, since clients write in cycles.
	chance := rand.NewPCG(1, 1)
	err := f.Records(ctx, 0, at, false, func(r revision.Record) (bool, error) {
		if chance.Uint64()%meanBytes >= uint64(len(r.Value)+keyBytes) {
			return true, nil
		}
		key, err := r.Key()
		if len(key) > 0 {
			s = append(s, bytes.Clone(key))
		}
		return true, err
	})
	slices.SortFunc(s, bytes.Compare)
	return slices.CompactFunc(s, bytes.Equal), err
}

// Of returns the index of the span that holds a key, which must not be empty.
func (s Spans) Of(key []byte) int {
	i, first := slices.BinarySearchFunc(s, key, bytes.Compare)
	if first {
		return i
	}
	return i - 1
}

// Each visits a few spans at a time, until the first error. It reports the finished share of total.
func (s Spans) Each(ctx context.Context, total int64, report func(done int64),
	visit func(ctx context.Context, i int) error,
) error {
	var mu sync.Mutex
	var done int64
	g, visiting := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i := 0; i < len(s) && visiting.Err() == nil; i++ {
		g.Go(func() error {
			if err := visit(visiting, i); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			done++
			report(total * done / int64(len(s)))
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}
