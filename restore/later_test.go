package restore

import (
	"context"
	"iter"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/repotest"
)

// A listCounter counts the listings of the whole repository.
type listCounter struct {
	store.Store
	whole atomic.Int32
}

func (c *listCounter) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	if prefix == "main/" {
		c.whole.Add(1)
	}
	return c.Store.List(ctx, prefix, after)
}

// TestBumpAfterListing: the bump also exceeds revisions that were stored after the point was chosen. If the
// store is unchanged, that costs no second listing.
func TestBumpAfterListing(t *testing.T) {
	const high = 3_000_000_000
	var (
		chosen = object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
		next   = object.Timeline{Cluster: repotest.ClusterA, Cut: 2}
		other  = object.Timeline{Cluster: repotest.ClusterB, Cut: 1}
	)
	type event func(t *testing.T, r *repo.Repo)
	backUp := func(line object.Timeline) event {
		return func(t *testing.T, r *repo.Repo) { repotest.TakeBackup(t, r, line, high, time.Now()) }
	}
	mark := func(line object.Timeline) event {
		return func(t *testing.T, r *repo.Repo) {
			forge.Must(0, r.Marks().PutRecorded(t.Context(), coord.Recorded{Timeline: line, Highest: high}))
		}
	}
	record := func(line object.Timeline) event {
		return func(t *testing.T, r *repo.Repo) {
			key := object.SegmentKey(line, high, high, object.NewSnapshotID(time.Now()), false)
			repotest.PutRaw(t, r.Store(), key, make([]byte, 200))
		}
	}
	hesitate := func(*testing.T, *repo.Repo) { time.Sleep(time.Minute) }
	for name, c := range map[string]struct {
		events   []event
		bump     int64
		listings int32
	}{
		"nothing":                      {nil, 1e9, 1},
		"a recorder at work":           {[]event{record(chosen), mark(chosen)}, 4e9, 1},
		"a snapshot":                   {[]event{backUp(chosen)}, 4e9, 2},
		"a timeline with a snapshot":   {[]event{backUp(next)}, 4e9, 2},
		"a timeline with a segment":    {[]event{record(next)}, 4e9, 2},
		"a timeline with only a mark":  {[]event{mark(next)}, 4e9, 2},
		"another cluster":              {[]event{backUp(other)}, 4e9, 2},
		"a segment during a long wait": {[]event{record(chosen), hesitate}, 4e9, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, st := t.Context(), &listCounter{Store: repotest.StoreOf(t)}
				r := forge.Must(repotest.TrustingAnybody(repo.Open(ctx, st, "main")))
				m, data := repotest.NewManifest(chosen, 50, time.Now().Add(-time.Hour))
				m.Object.Recipients, m.Object.Key = nil, object.DataKey(chosen, 50, m.ID, false)
				m.Object.Blocks[0].Size, m.Object.Blocks[0].SHA256 = m.Object.Size, m.Object.SHA256
				forge.Must(0, r.PutData(ctx, m, repotest.Source(data)))
				forge.Must(0, r.PutManifest(ctx, m))
				forge.Must(0, r.Marks().PutRecorded(ctx, coord.Recorded{Timeline: chosen, Highest: 50}))
				listed := forge.Must(timeline.TakeInventory(ctx, r)).Repo
				for _, happen := range c.events {
					happen(t, r)
				}
				p := forge.Must(Prepare(ctx, Options{
					Repo: listed, DataDir: filepath.Join(t.TempDir(), "new"), Name: "m1", Single: true,
					InitialAdvertisePeerURLs: []string{"http://127.0.0.1:1"},
				}))
				if p.Source.ID != m.ID {
					t.Errorf("restores backup %s, want the chosen %s", p.Source.ID, m.ID)
				}
				if p.Bump != c.bump || st.whole.Load() != c.listings {
					t.Errorf("bump %d after %d listings, want %d after %d", p.Bump, st.whole.Load(), c.bump, c.listings)
				}
			})
		})
	}
}
