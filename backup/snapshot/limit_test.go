package snapshot

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/host/disk"
)

func TestSizeAllowed(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct{ size, quota, want int64 }{
		{100, 0, 164}, {100, -1, 164}, {100, 2048, 164}, {2008, 2048, 2018}, {2100, 2048, 2100},
	} {
		if got := sizeAllowed(tc.size*mib, tc.quota*mib); got != tc.want*mib {
			t.Errorf("%d of %d MiB may grow to %d MiB, want %d", tc.size, tc.quota, got/mib, tc.want)
		}
	}
}

// TestLimitIsNoStall waits for the disk for longer than the stall timeout.
func TestLimitIsNoStall(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "spool"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	synctest.Test(t, func(t *testing.T) {
		ctx, abort := context.WithCancelCause(disk.WithWriteLimit(t.Context(), disk.NewWriteLimit(256<<10)))
		tr, began := transfer{dog: startWatchdog(time.Second, abort)}, time.Now()
		defer tr.dog.timer.Stop()
		tr.awaitDisk(ctx, f, 8<<20)
		if took := time.Since(began); context.Cause(ctx) != nil || took < 31*time.Second {
			t.Errorf("8 MiB at 256 KiB/s: %v after %v", context.Cause(ctx), took)
		}
	})
}

// TestLimitLifted takes a snapshot at a limit that would need hours, while the member's database grows.
func TestLimitLifted(t *testing.T) {
	slow(t)
	c := filled(t, lab.EtcdOptions{}, 12000)
	cli, m := c.Client(t), choose(t, cluster(t, c))
	var grow sync.Once
	why := ""
	o := SpoolOptions{Dir: t.TempDir(), StallTimeout: time.Hour, LimitLifted: func(s string) { why = s }}
	o.Progress = func(_, size int64) {
		// How much a write adds depends on how etcd batches it, so the size decides when to stop.
		grow.Do(func() {
			for now := size; now <= size+growthMax+1<<20; {
				_, failed := cli.Put(t.Context(), "large", strings.Repeat("x", 1<<20))
				status, err := cli.Status(t.Context(), m.Endpoint)
				if err = errors.Join(failed, err); err != nil {
					t.Error(err)
					return
				}
				now = status.DbSize
			}
		})
	}
	ctx, cancel := context.WithCancel(disk.WithWriteLimit(t.Context(), disk.NewWriteLimit(1<<10)))
	defer time.AfterFunc(lab.Busy(3*time.Minute), cancel).Stop()
	s, err := Stream(ctx, cluster(t, c), m, o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if !strings.Contains(why, "has grown by") {
		t.Errorf("the limit was lifted because %q", why)
	}
	checkSealed(t, s, nil, content(t, s))
}
