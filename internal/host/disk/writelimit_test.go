package disk

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func create(t *testing.T) *os.File {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// TestWriteLimitShared checks that concurrent writers have one rate together, and that no limit delays
// nothing.
func TestWriteLimitShared(t *testing.T) {
	for rate, want := range map[int64]time.Duration{0: 0, 1 << 20: 4 * time.Second} {
		f := create(t)
		synctest.Test(t, func(t *testing.T) {
			ctx, began := WithWriteLimit(t.Context(), NewWriteLimit(rate)), time.Now()
			var all sync.WaitGroup
			all.Go(func() { WroteTo(ctx, f.Name(), 2<<20) })
			all.Go(func() { _, _ = LimitedWriter(ctx, f).Write(make([]byte, 2<<20)) })
			all.Wait()
			if took := time.Since(began).Round(time.Second / 4); took != want {
				t.Errorf("4 MiB at %d bytes a second took %v, want %v", rate, took, want)
			}
		})
	}
}

// TestWriteLimitEnded checks that a wait lasts until its context ends: neither longer, nor less because of a
// deadline.
func TestWriteLimitEnded(t *testing.T) {
	f := create(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(WithWriteLimit(t.Context(), NewWriteLimit(1<<20)), time.Second)
		defer cancel()
		began := time.Now()
		Wrote(ctx, f, 1<<30)
		if took := time.Since(began).Round(time.Second / 4); took != time.Second {
			t.Errorf("returned after %v, want 1s", took)
		}
	})
}

// TestWrittenBack checks that the bytes do not stay in the page cache for a later burst.
func TestWrittenBack(t *testing.T) {
	f := create(t)
	ctx := WithWriteLimit(t.Context(), NewWriteLimit(1<<30))
	if _, err := LimitedWriter(ctx, f).Write(make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	var pages unix.Cachestat_t
	if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &pages, 0); err != nil {
		t.Skipf("cachestat needs Linux 6.5: %v", err)
	}
	if pages.Dirty != 0 {
		t.Errorf("%d pages are still dirty", pages.Dirty)
	}
}
