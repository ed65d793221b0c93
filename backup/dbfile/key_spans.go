package dbfile

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/revision"
)

const (
	// spanMeanBytes is the mean size of a span. One in nine million is more than 16 times as large.
	spanMeanBytes = 512 << 10
	// spanKeyBytes is about what a key takes in etcd's memory, beside its record, while it is served.
	spanKeyBytes = 256
	// spanReaders is enough for etcd to work on one span while another is sent and a third is compared.
	spanReaders = 3
)

// KeySpans has the first key of each span, in order. A span ends where the next one begins.
type KeySpans [][]byte

// SplitKeys returns spans that cover all possible keys.
func SplitKeys(ctx context.Context, f *File, at revision.Revision) (KeySpans, error) {
	s := KeySpans{{0}}
	// Every nth record could be of the same few keys, since clients write in cycles.
	chance := rand.NewPCG(1, 1)
	err := f.Records(ctx, 0, at, false, func(r revision.Record) (bool, error) {
		if chance.Uint64()%spanMeanBytes >= uint64(len(r.Value)+spanKeyBytes) {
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
func (s KeySpans) Of(key []byte) int {
	i, first := slices.BinarySearchFunc(s, key, bytes.Compare)
	if first {
		return i
	}
	return i - 1
}

// Each visits a few spans at a time, until the first error. It reports the finished share of total.
func (s KeySpans) Each(ctx context.Context, total int64, report func(done int64),
	visit func(ctx context.Context, i int) error,
) error {
	var mu sync.Mutex
	var done int64
	g, visiting := errgroup.WithContext(ctx)
	g.SetLimit(spanReaders)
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
