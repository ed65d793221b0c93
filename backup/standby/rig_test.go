package standby_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/standby"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
)

// rig is a real etcd with a recorder, a repository with one snapshot, and a place for its standby.
type rig struct {
	standby.Options
	t        *testing.T
	storeDir string
	cli      *clientv3.Client
	rec      *recordtest.Recorder
	create   backup.CreateOptions
	load     changestest.Workload
	first    *object.Manifest
	move     bool // makes wantEqual use standby.Move
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newRig(t *testing.T) *rig { return newRigOn(t, "") }

func newRigOn(t *testing.T, version string) *rig {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	etcd := lab.StartEtcd(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true})
	st, dir := repotest.FileStore(t)
	id := must(age.GenerateX25519Identity())
	r := &rig{t: t, storeDir: dir, cli: etcd.Client(t), Options: standby.Options{
		Dir: filepath.Join(t.TempDir(), "standby"), Repo: must(repotest.TrustingAnybody(repo.Open(t.Context(), st, "main"))),
		Identities: []age.Identity{id},
	}}
	cluster := snapshot.Cluster{Access: probe.Access{Endpoints: etcd.Endpoints(), Timeout: time.Minute}}
	to := []age.Recipient{id.Recipient()}
	r.create = backup.CreateOptions{
		Repo: r.Repo, Host: "h", Cluster: cluster,
		Spool: snapshot.SpoolOptions{Dir: t.TempDir(), Recipients: to},
	}
	r.rec = must(recordtest.Start(recorder.Options{
		Repo: r.Repo, Cluster: cluster, Recipients: to, SpoolDir: filepath.Join(t.TempDir(), "spool"),
	}))
	t.Cleanup(func() { r.rec.Stop() })
	r.await(1)
	r.load = changestest.Workload{
		Client: r.cli, Seed: lab.Seed(t), Keys: 100, ValueMax: 300, Leases: true, TTL: 600,
	}
	r.write(60)
	r.first = r.snapshot()
	return r
}

func (r *rig) snapshot() *object.Manifest { return must(backup.Create(r.t.Context(), r.create)) }

func (r *rig) await(rev object.Revision) object.Revision {
	r.t.Helper()
	if err := r.rec.Wait(r.t.Context(), rev); err != nil {
		r.t.Fatal(err)
	}
	return rev
}

// write makes changes, waits until they are stored, and returns the last revision.
func (r *rig) write(n int) object.Revision {
	must(r.load.Run(r.t.Context(), n))
	return r.await(object.Revision(must(r.cli.Put(r.t.Context(), "last", "1")).Header.Revision))
}

// prove stores a member's HashKV, and returns its revision.
func (r *rig) prove() object.Revision {
	before := r.rec.Status().Proof
	r.rec.Prove()
	lab.Eventually(r.t, time.Minute, "a proof", func() error {
		if r.rec.Status().Proof == before {
			return errors.New("none yet")
		}
		return nil
	})
	r.write(1) // a proof is stored with the next segment
	return r.rec.Status().Proof
}

func (r *rig) update() standby.Status {
	r.t.Helper()
	s, err := standby.Update(r.t.Context(), r.Options)
	if err != nil {
		r.t.Fatal(err)
	}
	return s
}

func (r *rig) locate(p point.Point) *point.Located {
	return must(point.Locate(r.t.Context(), r.Repo, p, point.Options{Identities: r.Identities}))
}

// content identifies all that a db file holds.
func content(t *testing.T, path string) (text string) {
	if err := dbfile.Read(path, func(f *dbfile.File) error {
		if err := f.Check(t.Context()); err != nil {
			return err
		}
		info := must(f.Info(t.Context()))
		info.Size = 0
		text = fmt.Sprintf("%+v %x", info, must(f.Digest()))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return text
}

// wantEqual materialises a point from the standby and from the store, and compares files and results. It
// does that with and without TailOnly, and returns the first use.
func (r *rig) wantEqual(p point.Point) standby.Use {
	r.t.Helper()
	use := r.compareCopy(p, true)
	if full := r.compareCopy(p, false); full.Unread != nil {
		r.t.Errorf("%+v: without TailOnly: %+v", p, full.Unread)
	}
	return use
}

func (r *rig) compareCopy(p point.Point, tailOnly bool) standby.Use {
	r.t.Helper()
	ours := point.MaterialiseOptions{Path: filepath.Join(filepath.Dir(r.Dir), "copy"), TailOnly: tailOnly}
	theirs := point.MaterialiseOptions{Path: filepath.Join(r.t.TempDir(), "db")}
	materialise := standby.Materialise
	if r.move {
		materialise = standby.Move
	}
	got, use, err := materialise(r.t.Context(), r.Dir, r.locate(p), ours)
	if err != nil {
		r.t.Fatalf("%+v: %v", p, err)
	}
	defer remove(ours.Path)
	want := must(r.locate(p).Materialise(r.t.Context(), theirs))
	if a, b := content(r.t, ours.Path), content(r.t, theirs.Path); a != b {
		r.t.Errorf("%+v:\nstandby %s\nstore   %s", p, a, b)
	}
	a, b := point.RebuiltFrom(got), point.RebuiltFrom(want)
	if use.Unread != nil && a.NotCompared > 0 {
		a.ProvenAt, a.NotCompared = a.NotCompared, 0
	}
	if a.SeenBy, b.SeenBy = a.SeenBy.UTC(), b.SeenBy.UTC(); !reflect.DeepEqual(a, b) {
		r.t.Errorf("%+v:\nstandby %+v\nstore   %+v", p, a, b)
	}
	return use
}
