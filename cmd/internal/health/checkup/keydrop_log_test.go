package checkup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
)

// A countedLog stores a history with one change in each revision, and knows the count of each.
type countedLog struct {
	t      *testing.T
	repo   *repo.Repo
	counts []KeyCount
	open   []revision.Record
	// named is false for the segments of releases that put no count into names.
	named bool
}

var countedLine = object.Timeline{Cluster: 1, Cut: 1}

func timeOf(rev object.Revision) time.Time {
	return time.Now().Add(-time.Hour).Add(time.Duration(rev) * time.Second)
}

func (l *countedLog) last() KeyCount { return l.counts[len(l.counts)-1] }

// change creates a key, changes one, or deletes one.
func (l *countedLog) change(growth int64) {
	now := KeyCount{l.last().Revision + 1, l.last().Keys + growth}
	r := revision.Record{Revision: now.Revision, Tombstone: true, Value: revision.AppendTombstone(nil, []byte("k"))}
	if growth >= 0 {
		r.Tombstone, r.Value = false, changestest.Marshal(revision.KeyValue{
			Key: []byte("k"), CreateRevision: int64(now.Revision) - 1 + growth, ModRevision: int64(now.Revision),
			Version: 2 - growth,
		})
	}
	l.counts, l.open = append(l.counts, now), append(l.open, r)
}

func (l *countedLog) check(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *countedLog) snapshot() {
	now := l.last()
	m, data := repotest.NewManifest(countedLine, now.Revision, timeOf(now.Revision))
	m.Database.CompactRevision, m.Database.Keys = now.Revision, now.Keys
	l.check(l.repo.PutData(l.t.Context(), m, repotest.Source(data)))
	l.check(l.repo.PutManifest(l.t.Context(), m))
}

func (l *countedLog) flush() {
	if len(l.open) == 0 {
		return
	}
	var buf bytes.Buffer
	first, now := l.open[0].Revision, l.last()
	w := forge.Must(changelog.NewSealWriter(&buf, nil))
	enc := forge.Must(changelog.NewEncoder(w, changelog.Header{
		ClusterID: countedLine.Cluster, Timeline: countedLine, First: first, Last: now.Revision,
		Events: int64(len(l.open)), EtcdVersion: "3.6.0", Host: "m1", Steward: "test", Created: time.Now().UTC(),
	}))
	for _, r := range l.open {
		l.check(enc.Add(&changelog.Record{Kind: changelog.KindEvent, Event: r}))
	}
	l.check(errors.Join(enc.Close(), w.Close()))
	id := object.NewSnapshotID(timeOf(now.Revision))
	if l.named {
		last := timeline.FactRecord.Of(now.Revision, 0)
		id = timeline.NewSegmentID(timeOf(now.Revision), last, last, now.Keys)
	}
	key := object.SegmentKey(countedLine, first, now.Revision, id, false)
	l.check(l.repo.PutSegment(l.t.Context(), object.Segment{Key: key}, repotest.Source(buf.Bytes())))
	l.open = nil
}

// TestNamesLikeEvents: in a history that grows, rests and shrinks, the names of segments lead to the same
// answer as the count of every revision, and few segments are downloaded.
func TestNamesLikeEvents(t *testing.T) {
	ctx, rng := t.Context(), rand.New(rand.NewPCG(lab.Seed(t), 0))
	for round := range 6 {
		var downloads atomic.Int64
		count := func(_ context.Context, _, key string) error {
			if strings.Contains(key, ".chg.") {
				downloads.Add(1)
			}
			return nil
		}
		counted := storetest.WithHooks(repotest.StoreOf(t), storetest.Hooks{Before: count})
		r := forge.Must(repotest.TrustingAnybody(repo.Open(ctx, counted, "main")))
		l := &countedLog{t: t, repo: r, counts: []KeyCount{{1, 0}}, named: round > 0}
		l.snapshot()
		for _, phase := range []struct{ growth, length int64 }{
			{1, 60}, {0, 10 + rng.Int64N(200)}, {-1, 20 + rng.Int64N(40)}, {0, rng.Int64N(200)},
		} {
			for range phase.length {
				if l.change(phase.growth); len(l.open) == 6 || rng.IntN(4) == 0 {
					l.flush()
				}
				if rng.IntN(150) == 0 {
					l.snapshot()
				}
			}
		}
		l.flush()
		for _, end := range []int{len(l.counts), 1 + rng.IntN(len(l.counts)), 1 + rng.IntN(len(l.counts))} {
			wanted := point.Point{Revision: object.Revision(end)}
			at := forge.Must(point.Locate(ctx, l.repo, wanted, point.Options{}))
			downloads.Store(0)
			got, err := FindKeyDrop(ctx, at, backup.ViewOptions{Repo: l.repo})
			if want := KeyDropAmong(l.counts[:end]); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("round %d, revision %d: %v, %v; want %v", round, end, got, err, want)
			}
			const aroundDropAndSnapshots = 8
			if n := downloads.Load(); l.named && n > tailSegments+aroundDropAndSnapshots {
				t.Errorf("round %d, revision %d: %d downloads", round, end, n)
			}
		}
	}
}
