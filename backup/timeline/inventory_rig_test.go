package timeline

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

var (
	began = time.Now().Truncate(time.Second)

	errSilent = errors.New("no answer")
)

func hoursAgo(n int) time.Time { return began.Add(-time.Duration(n) * time.Hour) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A counter counts the requests for each key or prefix.
type counter struct {
	store.Store
	mu      sync.Mutex
	asked   map[string]int
	failure error // of every Get
	// failures are those of the requests for one key or prefix.
	failures map[string]error
}

func (c *counter) count(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked[name]++
}

func (c *counter) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	c.count(key)
	err := cmp.Or(c.failure, c.failures[key])
	if err != nil {
		return nil, err
	}
	return c.Store.Get(ctx, key, offset, length)
}

func (c *counter) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	c.count(prefix)
	err := c.failures[prefix]
	if err != nil {
		return func(yield func(store.Info, error) bool) { yield(store.Info{}, err) }
	}
	return c.Store.List(ctx, prefix, after)
}

// A site is one machine's access to a store.
type site struct {
	*testing.T
	store *counter
	dir   string
	repo  *repo.Repo
}

func newSite(t *testing.T, p *trust.Policy) site {
	st, dir := repotest.FileStore(t)
	return site{T: t, dir: dir, store: &counter{Store: st, asked: map[string]int{}}}.as(p)
}

func (s site) as(p *trust.Policy) site {
	s.repo = must(repo.Open(s.Context(), s.store, "main")).Trusting(p)
	return s
}

func (s site) stranger() site { return s.as(repotest.NewHost(s, "x").Policy()) }

func (s site) take() *Inventory { return must(TakeInventory(s.Context(), s.repo)) }

func (s site) put(m *object.Manifest, data []byte) *object.Manifest {
	must(0, s.repo.PutData(s.Context(), m, repotest.Source(data)))
	return must(m, s.repo.PutManifest(s.Context(), m))
}

func (s site) backUp(t object.Timeline, rev object.Revision, hours int) *object.Manifest {
	return s.put(repotest.NewManifest(t, rev, hoursAgo(hours)))
}

func (s site) importFile(t object.Timeline, rev object.Revision, hours int) *object.Manifest {
	m, data := repotest.NewManifest(t, rev, hoursAgo(hours))
	m.Source.MemberID, m.Source.Quorum = "", false
	return s.put(m, data)
}

func keyOf(m *object.Manifest) string {
	return object.ManifestKey(m.Timeline, m.Database.Revision, m.ID)
}

func (s site) damage(m *object.Manifest) { repotest.PutRaw(s, s.repo.Store(), keyOf(m), []byte("{")) }

func (s site) record(t object.Timeline, first, last object.Revision, hours int) {
	key := object.SegmentKey(t, first, last, object.NewSnapshotID(hoursAgo(hours)), false)
	must(0, s.repo.PutSegment(s.Context(), object.Segment{Key: key}, repotest.Source(make([]byte, 1000))))
}

// litter adds unsigned segments from revision 2 on.
func (s site) litter(n object.Revision) {
	for rev := range n {
		key := object.SegmentKey(a1, rev+2, rev+2, object.NewSnapshotID(hoursAgo(2)), false)
		path := filepath.Join(s.dir, "main", key)
		must(0, os.MkdirAll(filepath.Dir(path), 0o700))
		must(0, os.WriteFile(path, make([]byte, 200), 0o600))
	}
}

func (s site) mark(t object.Timeline, rev object.Revision, hours int) {
	must(0, s.repo.Marks().PutRecorded(s.Context(),
		coord.Recorded{Timeline: t, Highest: rev, Through: rev, Time: hoursAgo(hours), Host: "m1"}))
}

func (s site) restoreAsB(hours int) {
	must(0, s.repo.AddSuccessor(s.Context(), repo.Successor{
		ClusterID: b1.Cluster, Timeline: a1, Revision: 50, NewRevision: 1000, Restored: hoursAgo(hours),
	}))
}

func (s site) accept(t object.Timeline) {
	must(0, must(s.take().WholeHistory(s.Context())).Accept(s.Context(), t, "m1"))
}
