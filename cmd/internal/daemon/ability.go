package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"etcd-steward/internal/wait"
)

// quorumWithin bounds the question before a snapshot. The snapshot itself waits as long as is configured.
const quorumWithin = 5 * time.Second

// lacksQuorum reports whether this master reaches members, but no quorum. Its snapshot would be stale, and
// would still count as that of the tick.
func (c *cluster) lacksQuorum(ctx context.Context) bool {
	etcd := c.etcd
	etcd.Timeout = min(etcd.Timeout, quorumWithin)
	v, err := etcd.Look(ctx)
	return err == nil && !v.Agreed().Quorum && len(v.Agreed().Members) > 1
}

// yieldTick gives the other daemons a head start while this one is impaired. If none of them does the work, a
// poor result is better than none. It reports whether the tick is still the last one due.
func (r *runner) yieldTick(ctx context.Context, at span, interval time.Duration) bool {
	if r.job.impaired == nil {
		return true
	}
	defer r.pulse.beatDuring(ctx, r.id)()
	until := r.now().Add(min(min(r.job.jitter, interval/10)+ttlMax, interval/2))
	for r.job.impaired(ctx) && r.now().Before(until) {
		if !r.waitWithin(ctx, at, min(beatEvery, until.Sub(r.now()))) {
			return false
		}
	}
	return true
}

// standstillMax is how long a job keeps its lease without progress. No timeout ends a write to a frozen disk.
const standstillMax = 5 * time.Minute

// awaitStandstill returns when a counter has not moved for standstillMax, or when ctx ends.
func awaitStandstill(ctx context.Context, progress *atomic.Uint64) {
	for {
		before := progress.Load()
		ended := wait.Sleep(ctx, standstillMax)
		if ended != nil || progress.Load() == before {
			return
		}
	}
}
