package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/store"
	"etcd-steward/internal/wait"
)

// throttledStore delays every write, as retries do on a store that limits the writes to one key.
type throttledStore struct {
	store.Store
	delay time.Duration
}

func (s *throttledStore) Put(ctx context.Context, key string, src store.Source, o store.PutOptions,
) (store.Info, error) {
	if err := wait.Sleep(ctx, s.delay); err != nil {
		return store.Info{}, err
	}
	return s.Store.Put(ctx, key, src, o)
}

// TestSlowRelease checks that a lease is released on a slow store, as it would keep all daemons from the next
// ticks, and that this never delays a stop.
func TestSlowRelease(t *testing.T) {
	const delay = 20 * time.Second
	for name, c := range map[string]struct {
		stops  bool
		takes  time.Duration
		holder string
	}{
		"running":  {takes: delay},
		"stopping": {stops: true, takes: cleanupLimit, holder: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				loop, stop := context.WithCancel(t.Context())
				defer stop()
				st := &throttledStore{Store: newStore(t)}
				r := newRunner(t, st, "a", job{run: func(context.Context) error {
					st.delay = delay
					if c.stops {
						stop()
					}
					return nil
				}})
				began := time.Now()
				_, _, err := r.attempt(loop, claim{tick: began, ttl: ttlMax})
				if took := time.Since(began); err != nil || took != c.takes {
					t.Errorf("the attempt took %s (%v), want %s", took, err, c.takes)
				}
				left, err := coord.PeekLease(t.Context(), st, leaseKey("work"))
				if err != nil || left.Holder != c.holder {
					t.Errorf("the holder is %q (%v), want %q", left.Holder, err, c.holder)
				}
			})
		})
	}
}
