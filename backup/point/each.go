package point

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// workers is how many small objects are read at once: enough to hide a store's latency, few enough not to be
// throttled.
const workers = 16

// Each calls f for every item, several at a time, and returns the first error.
func Each[T any](ctx context.Context, items []T, f func(ctx context.Context, i int, item T) error) error {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for i, item := range items {
		g.Go(func() error { return f(gctx, i, item) })
	}
	return g.Wait()
}
