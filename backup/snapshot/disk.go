package snapshot

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
)

const diskHint = "free space on that disk, or choose a spool directory on another one (snapshot.spool in the config, --spool-dir)"

// checkDisk refuses a database whose raw copy or outline does not fit with the sealed object and the reserve.
// The object is assumed to take at most half of the database's size. The outline, with what is allocated
// ahead of both, is assumed to take a quarter. Encrypted, compressed or tiny values may take more; then
// checkReserve stops the spool.
func checkDisk(o SpoolOptions, size int64) error {
	dir, need := o.Dir, size+disk.Reserve
	if o.Outline {
		need = size/4 + disk.Reserve
	}
	if !o.Unsealed {
		need += size / 2
	}
	has, err := disk.FreeSpace(dir)
	if err == nil && has < need {
		err = fail.Hint(fmt.Errorf("the spool directory %s has %s free; a database of %s needs %s",
			dir, bytesOf(has), bytesOf(size), bytesOf(need)), diskHint)
	}
	return err
}

// checkReserve stops a spool before it uses the reserve.
func checkReserve(dir string) error {
	has, err := disk.FreeSpace(dir)
	if err != nil {
		return spoolError(dir, err)
	}
	if has < disk.Reserve {
		return diskFull(dir, has)
	}
	return nil
}

// spareBytes returns how much is free beyond the reserve; 0 if that is unknown.
func spareBytes(dir string) int64 {
	has, err := disk.FreeSpace(dir)
	if err != nil || has < disk.Reserve {
		return 0
	}
	return min(has-disk.Reserve, maxTotal)
}

func diskFull(dir string, has int64) error {
	return fail.Hint(
		fmt.Errorf("the disk of the spool directory %s is full: %s free, and %s are reserved for etcd",
			dir, bytesOf(has), bytesOf(disk.Reserve)), diskHint)
}

func bytesOf(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

// While a member sends a snapshot, it cannot reuse the pages that the snapshot needs, so every write may grow
// its database. A limit on the disk therefore holds only while it costs the member little.
const (
	growthMax  = 64 << 20
	growthPoll = 500 * time.Millisecond
)

// sizeAllowed returns the size of the database at which the limit is lifted. A quota of 0 is unknown, as
// before etcd 3.6.
func sizeAllowed(size, quota int64) int64 {
	if quota <= 0 {
		return size + growthMax
	}
	return size + min(growthMax, max(0, quota-size)/4)
}

// limitDisk returns what the spool's files call after each write, and a function that ends the watch over the
// member.
func (t *transfer) limitDisk(ctx context.Context) (wrote func(*os.File, int), stop func()) {
	if !disk.HasWriteLimit(ctx) {
		return func(*os.File, int) {}, func() {}
	}
	limited, lift := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer lift()
		if why := t.awaitGrowth(limited); limited.Err() == nil && t.options.LimitLifted != nil {
			t.options.LimitLifted(why)
		}
	})
	return func(f *os.File, n int) { t.awaitDisk(limited, f, n) }, func() {
		lift()
		watching.Wait()
	}
}

// awaitDisk waits for the limit in short steps, so that the watchdog sees no stall.
func (t *transfer) awaitDisk(ctx context.Context, f *os.File, n int) {
	for ; n > 0 && ctx.Err() == nil; n -= disk.WriteLimitStep {
		disk.Wrote(ctx, f, int64(min(n, disk.WriteLimitStep)))
		t.dog.postpone()
	}
}

// awaitGrowth returns why the stream must no longer be slowed. It also returns when ctx ends.
func (t *transfer) awaitGrowth(ctx context.Context) (why string) {
	size := t.before.GetDbSize()
	allowed := sizeAllowed(size, t.before.GetDbSizeQuota())
	tick := time.NewTicker(growthPoll)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ""
		case <-tick.C:
		}
		asking, cancel := context.WithTimeout(ctx, t.access.Bound())
		now, err := pb.NewMaintenanceClient(t.conn).Status(asking, &pb.StatusRequest{})
		cancel()
		if err != nil {
			return "the member does not report the size of its database"
		}
		if now.GetDbSize() > allowed {
			return fmt.Sprintf("the member's database has grown by %s", bytesOf(now.GetDbSize()-size))
		}
	}
}
