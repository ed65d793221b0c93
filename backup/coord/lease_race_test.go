package coord

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
)

// race runs many daemons and ticks, with some daemons that die. Exactly one daemon must do each tick.
func race(t *testing.T, stores []store.Store, ticks int) {
	t.Helper()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	worked := make([]atomic.Int32, ticks)
	atOnce := make([]atomic.Int32, ticks)
	var wg sync.WaitGroup
	for i, st := range stores {
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		wg.Go(func() {
			for n := 0; n < ticks; {
				c := LeaseClaim{
					Holder: fmt.Sprintf("daemon-%d", i),
					Tick:   tick.Add(time.Duration(n) * time.Minute), TTL: time.Hour,
				}
				l, outcome, err := TakeLease(context.Background(), st, key, c)
				switch {
				case err != nil:
					t.Errorf("daemon %d, tick %d: %v", i, n, err)
					return
				case outcome == LeaseDone:
					n++
				case outcome == LeaseMine && rng.IntN(4) == 0:
					if err := l.Release(context.Background()); err != nil {
						t.Error(err)
					}
				case outcome == LeaseMine:
					if atOnce[n].Add(1) > 1 {
						t.Errorf("two daemons do tick %d at once", n)
					}
					worked[n].Add(1)
					if err := l.Renew(context.Background()); err != nil {
						t.Errorf("renew: %v", err)
					}
					atOnce[n].Add(-1)
					if err := l.Finish(context.Background(), c.Holder); err != nil {
						t.Errorf("finish: %v", err)
					}
				}
			}
		})
	}
	wg.Wait()
	for n := range worked {
		if got := worked[n].Load(); got != 1 {
			t.Errorf("tick %d was done %d times", n, got)
		}
	}
}

func TestLeaseRaceFile(t *testing.T) {
	_, dir := fileStore(t)
	var stores []store.Store
	for range 8 { // each daemon has its own store, like a process
		st, err := store.Open(t.Context(), store.Config{URL: "file://" + dir})
		if err != nil {
			t.Fatal(err)
		}
		stores = append(stores, st)
	}
	race(t, stores, 15)
}

func TestLeaseRaceS3(t *testing.T) {
	s3 := lab.StartS3(t, lab.S3Options{})
	var stores []store.Store
	for range 6 {
		st, err := store.Open(t.Context(), s3.StoreConfig())
		if err != nil {
			t.Fatal(err)
		}
		stores = append(stores, st)
	}
	race(t, stores, 10)
}

// TestLeaseNoConditions checks that a store that ignores conditions can cause ticks to be done twice, but not
// lost.
func TestLeaseNoConditions(t *testing.T) {
	st, _ := fileStore(t)
	blind := unconditional{st}
	var done atomic.Int32
	for n := range 10 {
		c := claim("m")
		c.Tick = tick.Add(time.Duration(n) * time.Minute)
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				l, outcome, err := TakeLease(context.Background(), blind, key, c)
				if err != nil {
					t.Error(err)
				}
				if outcome == LeaseMine {
					done.Add(1)
					_ = l.Finish(context.Background(), "x")
				}
			})
		}
		wg.Wait()
		if done.Load() < int32(n+1) {
			t.Fatalf("tick %d was lost", n)
		}
	}
	t.Logf("10 ticks were done %d times", done.Load())
}

type unconditional struct{ store.Store }

func (u unconditional) Put(ctx context.Context, key string, src store.Source, _ store.PutOptions) (store.Info,
	error,
) {
	return u.Store.Put(ctx, key, src, store.PutOptions{})
}
