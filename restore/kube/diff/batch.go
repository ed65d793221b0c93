package diff

import (
	"context"
	"runtime"

	"etcd-steward/restore/kube"
)

// A batch is full at either bound. At most maxRunning are compared at once.
const maxPairs, maxBytes, maxRunning = 256, 1 << 20, 4

// A batch is pairs of objects that one goroutine compares.
type batch struct {
	pairs [][2]*kube.Object
	bytes int
}

// A pipeline compares pairs on several cores, and reports the results in the order of the pairs.
type pipeline struct {
	options Options
	report  func(*Object) error
	filling batch
	running []chan []*Object // the oldest first
}

// addPair queues copies of two objects, one of which may be nil.
func (p *pipeline) addPair(ctx context.Context, pair [2]*kube.Object) error {
	for i, o := range pair {
		if o != nil {
			pair[i], p.filling.bytes = o.Clone(), p.filling.bytes+o.Size
		}
	}
	p.filling.pairs = append(p.filling.pairs, pair)
	if len(p.filling.pairs) < maxPairs && p.filling.bytes < maxBytes {
		return nil
	}
	return p.startBatch(ctx, min(runtime.GOMAXPROCS(0), maxRunning))
}

// startBatch compares the queued pairs, and reports results until no more than some batches are running.
func (p *pipeline) startBatch(ctx context.Context, running int) error {
	pairs, result := p.filling.pairs, make(chan []*Object, 1)
	p.filling, p.running = batch{}, append(p.running, result)
	go func() {
		c, found := comparer{p.options, fieldSets{}}, make([]*Object, len(pairs))
		for i, pair := range pairs {
			found[i] = c.compareObjects(pair[0], pair[1])
		}
		result <- found
	}()
	for ; len(p.running) > running; p.running = p.running[1:] {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case found := <-p.running[0]:
			for _, d := range found {
				if err := p.report(d); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
