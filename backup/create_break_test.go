package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/point"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/integration/storetest"
)

// A breakRig is a real cluster that is backed up, and can lose its data.
type breakRig struct {
	*testing.T
	etcd *lab.Cluster
	o    CreateOptions
	id   *age.X25519Identity
}

func newBreakRig(t *testing.T) *breakRig {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	t.Parallel()
	r := &breakRig{T: t, etcd: lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})}
	_, st := directory(t)
	var err error
	r.id, err = age.GenerateX25519Identity()
	r.check(err)
	r.o = createOptions(t, st, r.etcd)
	r.o.Spool.Recipients = []age.Recipient{r.id.Recipient()}
	return r
}

func (r *breakRig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// write puts n keys, and then "key".
func (r *breakRig) write(value string, n int) object.Revision {
	cli := r.etcd.Client(r.T)
	for i := range n {
		_, err := cli.Put(r.Context(), fmt.Sprint(value, i), value)
		r.check(err)
	}
	res, err := cli.Put(r.Context(), "key", value)
	r.check(err)
	return object.Revision(res.Header.Revision)
}

func (r *breakRig) compact(rev object.Revision) {
	_, err := r.etcd.Client(r.T).Compact(r.Context(), int64(rev), clientv3.WithCompactPhysical())
	r.check(err)
}

// swapData restarts etcd on another directory ("": an empty one), and returns where the former one is.
func (r *breakRig) swapData(with string, flags ...string) string {
	r.etcd.Stop(0)
	former := r.TempDir() + "/data"
	r.check(os.Rename(r.etcd.DataDir(0), former))
	if with != "" {
		r.check(os.Rename(with, r.etcd.DataDir(0)))
	}
	r.etcd.RestartWith(r.T, 0, flags...)
	r.etcd.WaitHealthy(r.T)
	return former
}

func (r *breakRig) record(host string) *recordtest.Recorder {
	rec, err := recordtest.Start(recorder.Options{
		Repo: r.o.Repo, Cluster: r.o.Cluster, Recipients: r.o.Spool.Recipients,
		SpoolDir: r.TempDir(), Host: host,
	})
	r.check(err)
	r.Cleanup(func() { _ = rec.Stop() })
	return rec
}

// want checks the number of open breaks, and the value of "key" at the default restore point.
func (r *breakRig) want(breaks int, value string) []timeline.Break {
	r.Helper()
	c, err := r.o.Repo.Catalog(r.Context())
	r.check(err)
	h, err := timeline.ReadHistory(r.Context(), r.o.Repo, c)
	r.check(err)
	if got := valueAt(r.T, r.o.Repo, r.id, point.Point{}); got != value || len(h.Open()) != breaks {
		r.Fatalf("the default has %q, with the breaks %+v; want %q and %d", got, h.Open(), value, breaks)
	}
	return h.Open()
}

// TestLostDataDirectory: an etcd that starts empty is backed up, and is the default only once it is accepted.
func TestLostDataDirectory(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*breakRig){
		"below the snapshot":       func(r *breakRig) { r.swapData(""); r.write("new", 1) },
		"below the change log":     func(r *breakRig) { r.swapData(""); r.write("old", 5); r.write("new", 1) },
		"grown past":               func(r *breakRig) { r.swapData(""); r.write("new", 30) },
		"grown past and compacted": func(r *breakRig) { r.swapData(""); r.compact(r.write("new", 30)) },
		"another token":            func(r *breakRig) { r.swapData("", "--initial-cluster-token=x"); r.write("new", 30) },
		"recorded over a gap": func(r *breakRig) {
			r.swapData("")
			r.compact(r.write("new", 30))
			rec := r.record(r.o.Host)
			lab.Eventually(r.T, time.Minute, "a segment after the gap", func() error {
				if r.write("new", 0); rec.Status().Stored == 0 {
					return errors.New("none")
				}
				return nil
			})
			r.check(rec.Stop())
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newBreakRig(t)
			r.write("old", 5)
			create(t, r.o)
			rec := r.record(r.o.Host)
			last := r.write("recorded", 5)
			r.check(errors.Join(rec.Wait(t.Context(), last), rec.Stop()))
			r.want(0, "recorded")
			lose(r)
			m := create(t, r.o)
			b := r.want(1, "recorded")[0]
			if b.Before.Revision != last || b.Before.Keys != 6 || b.After.Timeline != m.Timeline {
				t.Errorf("%+v", b)
			}
			r.o.Adopt = true
			create(t, r.o)
			r.want(0, "new")
		})
	}
}

// TestHistoryReturns: compactions and restarts are no break, and a disk that is mounted again is the default.
func TestHistoryReturns(t *testing.T) {
	r := newBreakRig(t)
	r.write("old", 5)
	create(t, r.o)
	r.compact(r.write("old", 2))
	create(t, r.o)
	r.want(0, "old")
	disk := r.swapData("")
	create(t, r.o)
	r.swapData(disk)
	r.write("later", 1)
	create(t, r.o)
	r.want(1, "later")
	r.o.Adopt = true
	create(t, r.o)
	r.want(0, "later")
}

// TestStray: an etcd with the cluster's ID takes neither backups nor the recording while the real cluster's
// recorder pauses.
func TestStray(t *testing.T) {
	r := newBreakRig(t)
	r.write("old", 5)
	first := create(t, r.o)
	rec := r.record("real")
	r.check(errors.Join(rec.Wait(t.Context(), r.write("recorded", 1)), rec.Stop()))

	stray := *r // the ID follows from the peer URL that it advertises
	stray.etcd = lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	stray.swapData("", "--name=stray", "--initial-advertise-peer-urls="+r.etcd.PeerURL(0),
		"--initial-cluster=stray="+r.etcd.PeerURL(0))
	stray.o.Cluster.Endpoints, stray.o.Host = stray.etcd.Endpoints(), "stray"
	var refused *recordtest.Recorder
	for _, keys := range []int{0, 30} {
		if refused != nil { // the next one would wait for its turn, and not be judged
			r.check(refused.Stop())
		}
		stray.write("stray", keys)
		if _, err := Create(t.Context(), stray.o); !errors.Is(err, timeline.ErrStray) {
			t.Fatalf("backup of a stray etcd with %d keys: %v", keys, err)
		}
		refused = stray.record("stray")
		lab.Eventually(t, time.Minute, "its recorder stands aside", func() error {
			if s := refused.Status(); !strings.Contains(s.Problem, timeline.ErrStray.Error()) {
				return fmt.Errorf("%+v", s)
			}
			return nil
		})
	}
	r.check(r.record("real").Wait(t.Context(), r.write("later", 1)))
	b := r.want(1, "later")[0]
	if b.Stray != "stray" || b.Before.Timeline != first.Timeline || b.After.Timeline.Cluster != first.Timeline.Cluster {
		t.Errorf("%+v", b)
	}
}

// TestNotesAfterManifest: a store that returns between a snapshot's notes and its manifest still gets both.
func TestNotesAfterManifest(t *testing.T) {
	r := newBreakRig(t)
	_, st := directory(t)
	var stored atomic.Bool
	away := storetest.WithHooks(st, storetest.Hooks{Before: func(_ context.Context, op, key string) error {
		if strings.Contains(key, "sample") && !stored.Load() {
			return storetest.DeadError(op, key)
		}
		if strings.Contains(key, "/snapshots/") && strings.HasSuffix(key, ".json") {
			stored.Store(true)
		}
		return nil
	}})
	r.o = createOptions(t, away, r.etcd)
	rev := r.write("a", 3)
	m := create(t, r.o)
	c, err := r.o.Repo.Catalog(t.Context())
	r.check(err)
	h, err := timeline.ReadHistory(t.Context(), r.o.Repo, c)
	r.check(err)
	past, err := h.SnapshotPast(t.Context(), m)
	r.check(err)
	if last, _ := past.Newest(rev, timeline.FactRecord); last.Revision != rev {
		t.Errorf("the facts %v lack the record of revision %d", past.Facts, rev)
	}
}
