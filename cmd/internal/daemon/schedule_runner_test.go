package daemon

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/internal/input"
)

// clockedStore is a real store whose objects have the time of the test's clock, as an S3 server's have the
// server's.
type clockedStore struct {
	store.Store
	mu   sync.Mutex
	when map[string]time.Time
}

func newStore(t *testing.T) *clockedStore {
	t.Helper()
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	return &clockedStore{Store: st, when: map[string]time.Time{}}
}

func (c *clockedStore) Put(ctx context.Context, key string, src store.Source, o store.PutOptions) (store.Info,
	error,
) {
	c.mu.Lock() // an object and its time change together
	defer c.mu.Unlock()
	info, err := c.Store.Put(ctx, key, src, o)
	if err == nil {
		c.when[key] = time.Now()
	}
	info.Modified = c.when[key]
	return info, err
}

func (c *clockedStore) Head(ctx context.Context, key string) (store.Info, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	info, err := c.Store.Head(ctx, key)
	info.Modified = c.when[key]
	return info, err
}

// ran is one run of a job.
type ran struct {
	who string
	at  time.Time
}

// history is the list of all runs in a test.
type history struct {
	mu   sync.Mutex
	runs []ran
}

func (h *history) add(who string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.runs = append(h.runs, ran{who, time.Now().UTC()})
}

func (h *history) all() []ran {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.runs)
}

func parse(t *testing.T, text, zone string) input.Schedule {
	t.Helper()
	loc, err := time.LoadLocation(zone)
	if err != nil {
		t.Fatal(err)
	}
	s, err := input.ParseSchedule(text, loc)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// newRunner returns one daemon's runner of a job called "work".
func newRunner(t *testing.T, st store.Store, who string, j job) *runner {
	t.Helper()
	j.name = "work"
	if j.limit == 0 {
		j.limit = time.Hour
	}
	return &runner{
		job: j, store: st, holder: who, log: slog.New(slog.DiscardHandler),
		state: &jobState{failures: map[string]uint64{}},
		pulse: newPulse(), id: who, work: context.Background(), after: func() {}, now: wallNow,
	}
}

// sleepUntil advances the test's clock.
func sleepUntil(t *testing.T, at string) {
	t.Helper()
	when, err := time.Parse(time.RFC3339, at)
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Until(when))
}

// runFor runs the loops for d, and waits until they have ended.
func runFor(d time.Duration, runners ...*runner) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, r := range runners {
		wg.Go(func() { r.loop(ctx) })
	}
	time.Sleep(d)
	cancel()
	wg.Wait()
}
