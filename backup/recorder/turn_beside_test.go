package recorder

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/sim/memstore"
	"etcd-steward/internal/probe"
)

// A quietRecorder has the default settings, and a member in simulated time.
type quietRecorder struct {
	*Recorder
	member *quietMember
}

func newQuiet(t *testing.T, to *repo.Repo, host string) quietRecorder {
	r := quietRecorder{member: &quietMember{wrote: make(chan int64)}}
	r.member.rev.Store(5)
	r.Recorder = forge.Must(New(Options{
		Repo: to, Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: []string{"quiet"}}},
		SpoolDir: t.TempDir(), Host: host, ProofEvery: -1,
	}))
	r.reach = r.member.serve(t)
	return r
}

func startQuiet(t *testing.T, to *repo.Repo, host string) quietRecorder {
	r := newQuiet(t, to, host)
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(t.Context()) })
	t.Cleanup(running.Wait)
	time.Sleep(time.Second)
	return r
}

// The holder keeps its lease and stores nothing, as a release up to 0.4.0 does when it is cut off.
func TestOneRecordsBesideTheHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := memstore.New(memstore.Options{})
		var neglects atomic.Bool
		open := func(st store.Store) *repo.Repo { return forge.Must(repo.Open(t.Context(), st, "test")) }
		all := []quietRecorder{
			startQuiet(t, open(withoutSegments{bucket.Direct(), &neglects}), "holder"),
			startQuiet(t, open(bucket.Direct()), "second"), startQuiet(t, open(bucket.Direct()), "third"),
		}
		rev := int64(5)
		writeFor := func(d time.Duration) {
			for range d / time.Second {
				rev++
				for _, r := range all {
					synctest.Wait()
					select {
					case r.member.wrote <- rev:
					default: // nobody watches it
						r.member.rev.Store(rev)
					}
				}
				time.Sleep(time.Second)
			}
		}
		expect := func(when string, turns int64, recording bool) {
			t.Helper()
			a, b := all[1].Status(), all[2].Status()
			if a.Turns+b.Turns != turns || (a.State == Recording || b.State == Recording) != recording {
				t.Fatalf("%s: the others are at %+v and %+v", when, a, b)
			}
		}
		writeFor(3 * time.Minute)
		time.Sleep(5 * time.Minute)
		expect("while the holder works, or the cluster is idle", 0, false)

		neglects.Store(true)
		for range 3 {
			first := object.Revision(rev + 1)
			writeFor(time.Minute)
			stored := lastOf(forge.Must(open(bucket.Direct()).Catalog(t.Context())).Segments)
			if stored < first {
				t.Fatalf("a minute after revision %d, the store ends at %d", first, stored)
			}
		}
		expect("while the holder stores nothing", 1, true)
		neglects.Store(false)
		writeFor(2 * time.Minute)
		expect("once the holder stores again", 1, false)
	})
}

// withoutSegments is a store that can refuse segments.
type withoutSegments struct {
	store.Store
	refuses *atomic.Bool
}

func (s withoutSegments) Put(ctx context.Context, key string, src store.Source, o store.PutOptions,
) (store.Info, error) {
	if s.refuses.Load() && strings.Contains(key, "/changes/") {
		return store.Info{}, errors.New("refused")
	}
	return s.Store.Put(ctx, key, src, o)
}
