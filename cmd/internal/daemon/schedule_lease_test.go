package daemon

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/integration/storetest"
	"etcd-steward/internal/wait"
)

// TestFailingLease lets the lease fail in the middle of the first run, and from then on.
func TestFailingLease(t *testing.T) {
	for _, kind := range []store.Kind{store.Changed, store.Unavailable, store.NoSpace, store.Interrupted} {
		t.Run(string(kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sleepUntil(t, "2026-11-20T12:00:00Z")
				var broken atomic.Bool
				refuse := func(ctx context.Context, op, _ string) error {
					if op != "put" || !broken.Load() {
						return nil
					}
					if kind == store.Interrupted {
						<-ctx.Done()
					}
					return &store.Error{Op: op, Kind: kind}
				}
				st := storetest.WithHooks(newStore(t), storetest.Hooks{Before: refuse})
				h := &history{}
				runFor(3*time.Hour-time.Second, newRunner(t, st, "a", job{
					schedule: parse(t, "@hourly", "UTC"),
					run: func(ctx context.Context) error {
						broken.Store(true)
						if wait.Sleep(ctx, 5*time.Minute) == nil {
							h.add("a")
						}
						return ctx.Err()
					},
				}))
				if n := len(h.all()); n != 3 {
					t.Errorf("%d of 3 ticks were done", n)
				}
			})
		})
	}
}
