package daemon

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/wait"
)

// slowLog puts the names of segments before the listing of a repository, in pages of 1,000.
type slowLog struct {
	store.Store
	pages int
	pause time.Duration // before each page
}

func (s slowLog) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	return func(yield func(store.Info, error) bool) {
		ctx, cancel := context.WithCancel(ctx) // as the S3 store does
		defer cancel()
		for i := 0; prefix == "main/" && i < s.pages*1000; i++ {
			if i%1000 == 0 {
				_ = wait.Sleep(ctx, s.pause)
			}
			rev, id := object.Revision(i+2), object.NewSnapshotID(time.Unix(9e8+int64(i), 0))
			key := prefix + object.SegmentKey(line, rev, rev, id, true)
			if !yield(store.Info{Key: key, Size: 100}, ctx.Err()) {
				return
			}
		}
		s.Store.List(ctx, prefix, after)(yield)
	}
}

func (s slowLog) cluster(t *testing.T) *cluster {
	t.Helper()
	var err error
	if s.Store, err = store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), s, "main")
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	c := &cluster{log: log, repo: repository{r, log}, state: newState().cluster("main"), pulse: newPulse()}
	c.shown = newPageReader(c, &config.Config{})
	return c
}

// TestLongListing is a regression test. If the listing took more than 30 s, the store counted as unreachable,
// and a snapshot that the change log demanded was never taken.
func TestLongListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := slowLog{pages: 5, pause: observeLimit - time.Second}.cluster(t)
		c.pulse.beat(c.id("store"))
		catalog, err := c.observeOnce(t.Context())
		if err != nil || len(c.pulse.silent()) > 0 {
			t.Fatalf("observe: %v; %q", err, c.pulse.silent())
		}
		if segs := catalog.Segments; repo.CountSegments(segs...) != 5000 || len(segs) > 20 {
			t.Errorf("%d segments in %d entries", repo.CountSegments(segs...), len(segs))
		}
		if _, err := c.demandsMet(t.Context(), time.Now()); err != nil {
			t.Errorf("check the demands: %v", err)
		}
	})
}

// TestListingEnds checks that a listing times out if it stalls, and also if it is endless.
func TestListingEnds(t *testing.T) {
	for want, pause := range map[time.Duration]time.Duration{
		observeLimit: time.Hour, 20 * observeLimit: observeLimit - time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := slowLog{pages: 1e6, pause: pause}.cluster(t).observeOnce(t.Context())
			if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != want {
				t.Errorf("%v after %v, want a timeout after %v", err, time.Since(began), want)
			}
		})
	}
}
