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

	"golang.org/x/sys/unix"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plaintext"
)

// smallDisk mounts a disk of n MiB.
func smallDisk(t *testing.T, n string) string {
	t.Helper()
	lab.NeedRoot(t)
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+n+"m"); err != nil {
		if errors.Is(err, unix.EPERM) && os.Getenv("CI") == "" {
			t.Skip("this container may not mount a small disk")
		}
		t.Fatalf("mount a small disk: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Errorf("something still uses the small disk: %v", err)
			_ = unix.Unmount(dir, unix.MNT_DETACH)
		}
	})
	return dir
}

// fillDisk fills a disk except for n bytes, while others write to it, too.
func fillDisk(t *testing.T, dir string, n int64) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "filler"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	size := int64(0)
	for step := int64(64 << 20); step >= 4096; {
		if has, err := disk.FreeSpace(dir); err != nil {
			t.Error(err)
			return
		} else if has-step < n || unix.Fallocate(int(f.Fd()), 0, size, step) != nil {
			step /= 2
			continue
		}
		size += step
	}
}

// TestDiskTooSmall: a database that cannot fit is refused before it is streamed, with the numbers.
func TestDiskTooSmall(t *testing.T) {
	slow(t)
	c := filled(t, lab.EtcdOptions{}, 30000)
	dir := smallDisk(t, "100")
	_, err := Stream(t.Context(), cluster(t, c), choose(t, cluster(t, c)), SpoolOptions{Dir: dir})
	wantError(t, err, "has 100 MiB free; a database of 39 MiB needs 123 MiB", "spool directory")
	nothingLeft(t, dir)
}

// TestDiskFills: if something else fills the disk while a snapshot is spooled, the snapshot is aborted before
// it uses the reserve, and its space is free again.
func TestDiskFills(t *testing.T) {
	lab.System(t)
	slow(t)
	c := filled(t, lab.EtcdOptions{}, 60000)
	for name, left := range map[string]int64{
		"reserve": disk.Reserve + 1<<20, "all": 0, "outline, reserve": disk.Reserve + 1<<20, "outline, all": 0,
	} {
		t.Run(name, func(t *testing.T) {
			outline, taken := strings.HasPrefix(name, "outline"), int64(8<<20)
			if outline {
				taken = 0 // it may not have written yet
			}
			small := smallDisk(t, "220")
			dir := filepath.Join(small, "spool")
			p := startProxy(t, c.Endpoint(0), 16<<20, func() { fillDisk(t, small, left) })
			_, err := Stream(t.Context(), through(t, c, p), choose(t, through(t, c, p)),
				SpoolOptions{Dir: dir, Outline: outline})
			wantError(t, err, "is full", "spool directory")
			nothingLeft(t, dir)
			if has, err := disk.FreeSpace(small); err != nil || has < left+taken {
				t.Errorf("%d bytes are free, want the %d that were left and what the spool had taken (%v)",
					has, left, err)
			}
		})
	}
}

// TestAllocationSparesReserve: what is allocated ahead for a large database is not taken from the reserve.
func TestAllocationSparesReserve(t *testing.T) {
	dir := smallDisk(t, "68")
	f, err := plaintext.Unnamed(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := spoolFile{f: f, dir: dir, step: allocateStep(8 << 30)}
	for range 3 {
		if _, err := w.Write(make([]byte, 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestCleanSpool: files that a killed run left are removed, all others stay, and a spool in use is not
// disturbed.
func TestCleanSpool(t *testing.T) {
	dir := t.TempDir()
	s, err := newSpool(SpoolOptions{Dir: dir}, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for _, name := range []string{".steward-unnamed-123", "mine.db"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := CleanSpool(dir); err != nil {
		t.Fatal(err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "*")); err != nil || len(left) != 1 ||
		filepath.Base(left[0]) != "mine.db" {
		t.Errorf("left: %v, want mine.db alone (%v)", left, err)
	}
	if _, err := s.object.WriteAt([]byte("x"), 0); err != nil {
		t.Errorf("the spool in use was disturbed: %v", err)
	}
	if err := CleanSpool(filepath.Join(dir, "nothing")); err != nil {
		t.Errorf("a directory that does not exist: %v", err)
	}
}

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
