package survivor

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/lab"
)

// children are the processes that this program also is.
var children = map[string]func(ctx context.Context, arg string) error{
	"serve": Serve,
	"check": func(ctx context.Context, path string) error { return CheckDatabase(ctx, path, os.Stdout) },
	"bbolt": openUnchecked,
}

var checker = Checker{os.Args[0], "check"}

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && children[os.Args[1]] != nil {
		if err := children[os.Args[1]](context.Background(), os.Args[2]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// TestQuorumKilled: the third member was stopped before. Both members of the quorum are killed under load,
// and one of them survives. No acknowledged write is lost.
func TestQuorumKilled(t *testing.T) {
	t.Parallel()
	rounds := 5
	if lab.Soaking() {
		rounds = 100
	}
	for _, version := range lab.Versions() {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
			for round := range rounds { // each removes its directories
				t.Run(fmt.Sprint(round), func(t *testing.T) { killQuorum(t, version, rng) })
			}
		})
	}
}

func killQuorum(t *testing.T, version string, rng *rand.Rand) {
	c := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, Version: version})
	gone := (c.Leader(t) + 1) % 3
	c.Stop(gone)
	w := startWriter(t, c, gone)
	w.wait(t, 200+rng.IntN(300))
	var wg sync.WaitGroup
	for i := range c.Members {
		if i != gone {
			wg.Go(func() { c.Kill(i) })
		}
	}
	wg.Wait()
	acked := w.stop()
	for i := range c.Members {
		if i == gone {
			continue
		}
		o := Options{
			Checker: checker,
			From:    []Source{{Path: c.DataDir(i)}}, Programs: []string{lab.Tool(t, "etcd-"+version)},
			To: filepath.Join(t.TempDir(), "survivor.db"),
		}
		v, err := Examine(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		r, err := v.Recover(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s", v.Proof())
		for _, e := range r.Kept {
			t.Logf("kept %s", e)
		}
		lost := missing(t, r.File, acked)
		if len(lost) > 0 {
			t.Errorf("member %d lost %d of %d acknowledged writes: %q", i, len(lost), len(acked), lost)
		}
	}
}

// writer puts keys until it is stopped.
type writer struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
	mu     sync.Mutex
	acked  []string
	enough chan struct{}
	want   int
}

func startWriter(t *testing.T, c *lab.Cluster, gone int) *writer {
	ctx, cancel := context.WithCancel(t.Context())
	w := &writer{cancel: cancel, enough: make(chan struct{}, 1)}
	for n := range 8 {
		i := (gone + 1 + n%2) % 3
		cli := c.ClientOf(t, i)
		w.wg.Go(func() {
			for k := 0; ctx.Err() == nil; k++ {
				key := fmt.Sprintf("w%d-%06d", n, k)
				one, done := context.WithTimeout(ctx, 10*time.Second)
				_, err := cli.Put(one, key, "v")
				done()
				if err != nil { // an election, or the end
					continue
				}
				w.mu.Lock()
				w.acked = append(w.acked, key)
				if len(w.acked) == w.want {
					close(w.enough)
				}
				w.mu.Unlock()
			}
		})
	}
	return w
}

// wait returns when n writes were acknowledged.
func (w *writer) wait(t *testing.T, n int) {
	t.Helper()
	w.mu.Lock()
	w.want = n + len(w.acked)
	w.mu.Unlock()
	select {
	case <-w.enough:
	case <-time.After(lab.Busy(2 * time.Minute)):
		t.Fatalf("%d writes were not acknowledged", n)
	}
}

// stop returns the keys whose writes were acknowledged.
func (w *writer) stop() []string {
	w.cancel()
	w.wg.Wait()
	return w.acked
}

// missing returns the keys that a snapshot file lacks.
func missing(t *testing.T, file string, keys []string) (lost []string) {
	t.Helper()
	has := map[string]bool{}
	if err := dbfile.Read(file, func(f *dbfile.File) error {
		return f.Records(t.Context(), 0, 1<<62, false, func(r revision.Record) (bool, error) {
			key, err := r.Key()
			has[string(key)] = true
			return true, err
		})
	}); err != nil {
		t.Fatal(err)
	}
	for _, key := range keys {
		if !has[key] {
			lost = append(lost, key)
		}
	}
	return lost
}
