package checkup

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
)

// TestHungStore checks that a store that hangs and ignores contexts does not delay the result, is not asked
// twice at a time, and that its late answer is used by the next examination.
func TestHungStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &Checkup{Config: &config.Config{Store: "file:///mnt/away"}}
		back, asked := make(chan struct{}), 0
		ask := func(context.Context) *health.Backup {
			asked++
			<-back
			return &health.Backup{Configured: true, NewestID: "x"}
		}
		look := func() *health.Backup {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()
			begun := time.Now()
			b := k.backupWithin(ctx, ask)
			if took := time.Since(begun); took > 4*time.Second+reportTime {
				t.Errorf("it took %v", took)
			}
			return b
		}
		for range 3 {
			if b := look(); b.Err == nil || b.Store != k.Config.Store {
				t.Errorf("got %+v, want an unreachable store", b)
			}
		}
		close(back)
		if b := look(); b.NewestID != "x" || asked != 1 {
			t.Errorf("got %+v after %d requests", b, asked)
		}
	})
}
