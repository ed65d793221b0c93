package restore

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
)

// recorded is a live cluster whose repository has snapshots and a change log.
type recorded struct {
	version string
	etcd    *lab.Cluster
	cli     *clientv3.Client
	repo    *repo.Repo
	id      *age.X25519Identity
	rec     *recordtest.Recorder
}

func newRecorded(t *testing.T, version string, cfg store.Config) *recorded {
	t.Helper()
	w := &recorded{
		version: version,
		etcd:    lab.StartEtcd(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true}),
		repo:    openRepo(t, cfg),
	}
	w.cli = w.etcd.Client(t)
	var err error
	if w.id, err = age.GenerateX25519Identity(); err != nil {
		t.Fatal(err)
	}
	w.rec, err = recordtest.Start(recorder.Options{
		Repo: w.repo, Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: w.etcd.Endpoints()}},
		Recipients: []age.Recipient{w.id.Recipient()},
		SpoolDir:   filepath.Join(t.TempDir(), "spool"),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.rec.Stop() })
	w.through(t, 1)
	return w
}

func (w *recorded) through(t *testing.T, rev int64) {
	t.Helper()
	if err := w.rec.Wait(t.Context(), object.Revision(rev)); err != nil {
		t.Fatal(err)
	}
}

func (w *recorded) snapshot(t *testing.T) *object.Manifest {
	t.Helper()
	m, err := backup.Create(t.Context(), backup.CreateOptions{
		Repo: w.repo, Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: w.etcd.Endpoints()}},
		Host: "h",
		Spool: snapshot.SpoolOptions{
			Dir:        filepath.Join(t.TempDir(), "spool"),
			Recipients: []age.Recipient{w.id.Recipient()},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func (w *recorded) putKey(t *testing.T, key string) int64 {
	t.Helper()
	resp, err := w.cli.Put(t.Context(), key, "v")
	if err != nil {
		t.Fatal(err)
	}
	return resp.Header.Revision
}

// TestStoreDiesMeanwhile: if the store becomes unreachable while the change log is read, the restore fails as
// such, leaves nothing, and works again afterwards.
func TestStoreDiesMeanwhile(t *testing.T) {
	_, dir := folderRepo(t)
	w := newRecorded(t, "3.6", store.Config{URL: "file://" + dir})
	w.snapshot(t)
	var rev int64
	for range 4 {
		rev = w.putKey(t, "key")
		w.through(t, rev)
	}
	want := w.noteState(t, rev)
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + dir})
	if err != nil {
		t.Fatal(err)
	}
	var away atomic.Bool
	r, err := repotest.TrustingAnybody(repo.Open(t.Context(),
		storetest.WithHooks(st, storetest.Hooks{Before: func(_ context.Context, op, key string) error {
			if away.Load() && strings.Contains(key, ".chg.") {
				return storetest.DeadError(op, key)
			}
			return nil
		}}), "main"))
	if err != nil {
		t.Fatal(err)
	}
	o := w.options(t, point.Point{})
	o.Repo, o.step = r, atStep("rebuild", func() { away.Store(true) })
	_, err = DataDir(t.Context(), o)
	if !errors.Is(err, store.Unreachable) || fail.ExitCode(err) != fail.Failed {
		t.Errorf("exit code %d, %v; want the store to be unreachable", fail.ExitCode(err), err)
	}
	wantNothing(t, filepath.Dir(o.DataDir), []string{""})
	away.Store(false)
	o.step = nil
	if res, err := DataDir(t.Context(), o); err != nil || res.HashKV != want.hash ||
		int64(res.Revision) != rev {
		t.Errorf("again: %+v, %v; want revision %d with HashKV %08x", res, err, rev, want.hash)
	}
}

// TestUsersOfANewerSnapshot: going back from a newer snapshot restores that snapshot's users, which the plan
// mentions.
func TestUsersOfANewerSnapshot(t *testing.T) {
	l := &point.Located{
		Revision: 5,
		Snapshot: &object.Manifest{ID: "X", Database: object.Database{Revision: 9, AuthEnabled: true}},
	}
	var p Plan
	p.notePoint(l)
	if got := strings.Join(p.Notes, "\n"); !strings.Contains(got,
		"snapshot X is newer than the restore point (revision 9)") ||
		!strings.Contains(got, "--to-revision 5") {
		t.Errorf("the notes are %q", got)
	}
	l.Snapshot.Database.Revision, p.Notes = 3, nil
	if p.notePoint(l); len(p.Notes) > 0 {
		t.Errorf("from an older snapshot: %q", p.Notes)
	}
}

// noted is a revision and the hash that the member reported for it at the time.
type noted struct {
	rev, compact int64
	hash         uint32
}

func (w *recorded) noteState(t *testing.T, rev int64) noted {
	t.Helper()
	h := w.etcd.HashKV(t, 0, rev)
	return noted{rev, max(h.CompactRevision, 0), h.Hash}
}

// options are those of a single member that is restored to a point, with the exact history.
func (w *recorded) options(t *testing.T, p point.Point) Options {
	t.Helper()
	o := memberOptions(t, t.TempDir(), 1)[0]
	o.Repo, o.Identities, o.Point, o.BumpRevision = w.repo, []age.Identity{w.id}, p, zero()
	return o
}

// wantServed restores to a point, starts etcd of the same version on the result and compares its state.
func (w *recorded) wantServed(t *testing.T, p point.Point, want noted) Result {
	t.Helper()
	res, err := DataDir(t.Context(), w.options(t, p))
	if err != nil {
		t.Fatalf("%+v: %v", p, err)
	}
	if int64(res.Revision) != want.rev || res.Source.Point == nil ||
		int64(res.Source.Point.Revision) != want.rev {
		t.Errorf("%+v: restored to revision %d of %v, want %d", p, res.Revision, res.Source.Point, want.rev)
	}
	c := start(t, w.version, res)
	got := c.HashKV(t, 0, want.rev)
	if got.Header.Revision != want.rev || got.Hash != want.hash ||
		max(got.CompactRevision, 0) != want.compact {
		t.Errorf(
			"%+v: etcd serves revision %d compacted at %d with HashKV %08x, want %d, %d and %08x",
			p, got.Header.Revision, got.CompactRevision, got.Hash, want.rev, want.compact, want.hash)
	}
	c.Stop(0)
	return res
}

// TestAnyMoment: any revision, any time and the newest point are restored from S3 with the HashKV that the
// cluster had there, and a stock etcd serves them.
func TestAnyMoment(t *testing.T) {
	s3 := lab.StartS3(t, lab.S3Options{})
	for _, version := range lab.Versions() {
		t.Run(version, func(t *testing.T) {
			cfg := s3.StoreConfig()
			cfg.URL += "/" + version
			w := newRecorded(t, version, cfg)
			seed := lab.Seed(t)
			rng := rand.New(rand.NewPCG(seed, 0))
			load := changestest.Workload{
				Client: w.cli, Seed: seed, Leases: true, TTL: 900, Keys: 500,
				ValueMax: 300, Wide: 100, WideKeys: 500,
			}
			run := func() int64 {
				rev, err := load.Run(t.Context(), 200)
				if err != nil {
					t.Fatal(err)
				}
				return rev
			}
			first := w.snapshot(t)
			run()
			second := w.snapshot(t)
			run()
			good := w.putKey(t, "before the accident")
			w.through(t, good)
			moment := time.Now()
			// the two writes are apart, by whatever clock
			time.Sleep(time.Until(moment.Add(5 * time.Millisecond)))
			last := w.putKey(t, "the accident")
			w.through(t, last)
			from, to := int64(first.Database.Revision)+1, int64(second.Database.Revision)
			for _, rev := range []int64{from, from + rng.Int64N(to-from), to + 1 + rng.Int64N(good-to)} {
				w.wantServed(t, point.Point{Revision: object.Revision(rev)}, w.noteState(t, rev))
			}
			res := w.wantServed(t, point.Point{Time: moment}, w.noteState(t, good))
			if res.Source.Point.Moment == nil || res.Source.Point.At.After(moment) {
				t.Errorf("the time %s came to %+v", moment, res.Source.Point)
			}
			res = w.wantServed(t, point.Point{}, w.noteState(t, last))
			if res.Source.ID != second.ID || res.Source.Point.Segments == 0 || !res.Recorded {
				t.Errorf("the newest point is %v, recorded %v; want it behind %s", res.Source.Point,
					res.Recorded, second.ID)
			}
			res = w.wantServed(t, point.Point{ID: first.ID}, noted{
				int64(first.Database.Revision), int64(first.Database.CompactRevision),
				first.Database.HashKV,
			})
			if res.Rebuilt != nil || res.Source.Point.Segments != 0 {
				t.Errorf("a snapshot alone: %+v", res)
			}
		})
	}
}

// TestMembersOfOneMoment: members restored between two snapshots form one cluster, with the commands that the
// first one prints. The bump is beyond every revision that the recorder has seen, and another revision gives
// another cluster.
func TestMembersOfOneMoment(t *testing.T) {
	_, dir := folderRepo(t)
	w := newRecorded(t, "3.6", store.Config{URL: "file://" + dir})
	base := w.snapshot(t)
	var rev int64
	for range 20 {
		rev = w.putKey(t, "key")
	}
	w.through(t, rev)
	line := w.rec.Status().Timeline
	if err := w.rec.Stop(); err != nil {
		t.Fatal(err)
	}
	const seen = 3_700_000_000
	if err := w.repo.Marks().PutRecorded(t.Context(),
		coord.Recorded{Timeline: line, Highest: seen, Host: "h"}); err != nil {
		t.Fatal(err)
	}
	want := w.noteState(t, rev-3)
	all := memberOptions(t, t.TempDir(), 3)
	var results []Result
	for _, o := range all {
		o.Repo, o.Identities, o.Point = w.repo, []age.Identity{w.id},
			point.Point{Revision: object.Revision(rev - 3)}
		res, err := DataDir(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		results = append(results, res)
		if res.ClusterID != results[0].ClusterID || res.NewRevision <= seen {
			t.Errorf("%s: cluster %s at revision %d, want %s beyond %d", o.Name, res.ClusterID,
				res.NewRevision, results[0].ClusterID, int64(seen))
		}
		for _, c := range res.Others {
			args := strings.Join(c.Args, " ")
			if !strings.Contains(args, "--id "+string(base.ID)+" --to-revision ") {
				t.Errorf("the command for %s is %q: want the snapshot and the revision", c.Member, args)
			}
		}
	}
	c := start(t, "3.6", results...)
	for i := range c.Members {
		if h := c.HashKV(t, i, 0); object.Revision(h.Header.Revision) != results[0].NewRevision {
			t.Errorf("member %d is at revision %d, want %d", i, h.Header.Revision, results[0].NewRevision)
		}
	}
	if results[0].HashKV != want.hash {
		t.Errorf("HashKV %08x, want %08x", results[0].HashKV, want.hash)
	}
	o := memberOptions(t, t.TempDir(), 3)[0]
	dir = filepath.Dir(o.DataDir)
	o.InitialCluster, o.InitialAdvertisePeerURLs = all[0].InitialCluster, all[0].InitialAdvertisePeerURLs
	o.Repo, o.Identities, o.Point = w.repo, []age.Identity{w.id},
		point.Point{Revision: object.Revision(rev - 2)}
	p, err := Prepare(t.Context(), o)
	if err != nil || slices.ContainsFunc(results, func(r Result) bool { return r.ClusterID == p.ClusterID }) {
		t.Errorf("another revision: cluster %v, %v", p.ClusterID, err)
	}
	o.Point = point.Point{ID: base.ID}
	alone, err := Prepare(t.Context(), o)
	if err != nil || p.DiskNeed-alone.DiskNeed < p.Source.Stored-alone.Source.Stored ||
		p.Source.Stored <= alone.Source.Stored {
		t.Errorf("%d bytes of disk for a revision, %d for the snapshot alone, %v: want the log to count",
			p.DiskNeed, alone.DiskNeed, err)
	}
	o.Point = point.Point{}
	newest, err := Prepare(t.Context(), o)
	if err != nil || !strings.Contains(strings.Join(newest.Notes, "\n"),
		"revision 3700000000 was seen, but no backup has") {
		t.Errorf("the notes are %q, %v: want what was seen and is lost", newest.Notes, err)
	}
	for _, step := range []string{"rebuild", "edit"} {
		ctx, cancel := context.WithCancel(t.Context())
		o.step = atStep(step, cancel)
		if _, err := DataDir(ctx, o); !errors.Is(err, context.Canceled) {
			t.Errorf("cancelled before %s: %v", step, err)
		}
		wantNothing(t, dir, []string{""})
	}
	res, err := newest.Execute(t.Context())
	isLoss := func(warning string) bool { return strings.HasSuffix(warning, "they are lost") }
	if err != nil || !slices.ContainsFunc(res.Warnings, isLoss) ||
		!slices.Equal(res.Warnings, newest.Warnings()) {
		t.Errorf("the result warns of %q, %v; want the plan's %q", res.Warnings, err, newest.Warnings())
	}
}
