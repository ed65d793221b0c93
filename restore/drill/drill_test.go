package drill

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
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
	"etcd-steward/backup/revision"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
)

// TestMain is also the scratch etcd, and ones that end badly.
func TestMain(m *testing.M) {
	switch os.Args[min(1, len(os.Args)-1)] {
	case "serve":
		fmt.Fprintln(os.Stderr, Serve(context.Background(), os.Args[2], os.Stdout))
		os.Exit(1)
	case "crash":
		panic("bad page near /secret/key")
	case "killed":
		syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	os.Exit(m.Run())
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// recorded is a repository with a snapshot and a change log. Its cluster is gone.
type recorded struct {
	Options
	dir      string // of the repository
	snapshot *object.Manifest
	newest   object.Revision
}

func newRecorded(t *testing.T, version string) recorded {
	ctx := t.Context()
	etcd := lab.StartEtcd(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true})
	st, dir := repotest.FileStore(t)
	r, cli, id := must(repotest.TrustingAnybody(repo.Open(ctx, st, "main"))), etcd.Client(t), must(age.GenerateX25519Identity())
	cluster := snapshot.Cluster{Access: probe.Access{Endpoints: etcd.Endpoints()}}
	to := []age.Recipient{id.Recipient()}
	lab.Fill(t, cli, lab.FillOptions{Keys: 5010, ValueSize: 20})
	must(cli.Put(ctx, "leased", "v", clientv3.WithLease(must(cli.Grant(ctx, 3600)).ID)))
	m := must(backup.Create(ctx, backup.CreateOptions{
		Repo: r, Cluster: cluster, Host: "m1", Spool: snapshot.SpoolOptions{Dir: t.TempDir(), Recipients: to},
	}))
	rec := must(recordtest.Start(recorder.Options{
		Repo: r, Cluster: cluster, Recipients: to, SpoolDir: filepath.Join(t.TempDir(), "spool"),
	}))
	must(cli.Put(ctx, "\x00", "the first of all keys"))
	newest := object.Revision(must(cli.Put(ctx, "\xff\xff", "the last")).Header.Revision)
	if err := rec.Wait(ctx, newest); err != nil {
		t.Fatal(err)
	}
	_ = rec.Stop()
	etcd.Kill(0)
	// The path is longer than that of a socket can be.
	scratch := filepath.Join(t.TempDir(), strings.Repeat("long", 30))
	if os.Geteuid() == 0 { // as on a master, where the spool directory is the daemon's
		if err := errors.Join(os.Mkdir(scratch, 0o700), os.Chown(scratch, 1234, 1234)); err != nil {
			t.Fatal(err)
		}
	}
	return recorded{Options{
		Repo: r, Identities: []age.Identity{id}, Scratch: scratch, Host: "h", Note: t.Logf, NoAPI: "none",
		Etcd: []string{must(os.Executable()), "serve"},
	}, filepath.Join(dir, "main"), m, newest}
}

// drill runs one, and checks that it leaves nothing behind.
func (r recorded) drill(t *testing.T, change func(*Options)) (Result, error) {
	t.Helper()
	o := r.Options
	if change != nil {
		change(&o)
	}
	res, err := Run(t.Context(), o)
	if left, _ := os.ReadDir(o.Scratch); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if err == nil {
		if err := r.Repo.Marks().PutDrill(t.Context(), res.Drill); err != nil {
			t.Error(err)
		}
	}
	return res, err
}

func phases(r Result) (names string) {
	for _, p := range r.Phases {
		names += p.Name + " "
	}
	return strings.TrimSpace(names)
}

// TestDrill rehearses restores of every version of etcd. Only this user can reach the scratch etcd, and the
// comparison notices a key that differs.
func TestDrill(t *testing.T) {
	versions := []string{"3.5"}
	if lab.Soaking() {
		versions = append(versions, "3.6", "3.7")
	}
	for _, version := range versions {
		r := newRecorded(t, version)
		res, err := r.drill(t, func(o *Options) {
			o.NoAPI, o.API = "", func(ctx context.Context, e Etcd, _ *coord.Drill) error {
				if mode := must(os.Stat(e.Dir)).Mode().Perm(); mode != 0o700 {
					t.Errorf("the socket's directory has mode %o", mode)
				}
				wantDifference(t, e)
				return nil
			}
		})
		if err != nil || !res.OK || res.Revision != r.newest || res.Segments == 0 ||
			res.Keys != 5013 || res.Named ||
			phases(res) != "locate fetch rebuild digest boot read api" || res.RestoreSeconds <= 0 {
			t.Errorf("etcd %s: %+v, %v", version, res, err)
		}
		if successors := must(r.Repo.Catalog(t.Context())).Successors; len(successors) > 0 {
			t.Errorf("the drill is recorded as a restore: %v", successors)
		}
	}
}

func wantDifference(t *testing.T, e Etcd) {
	kv := must(e.KV.Get(t.Context(), "leased")).Kvs[0]
	for name, change := range map[string]func(*revision.KeyValue){
		"nothing": func(*revision.KeyValue) {},
		"key":     func(kv *revision.KeyValue) { kv.Key = []byte("leaser") },
		"value":   func(kv *revision.KeyValue) { kv.Value = []byte("w") },
		"created": func(kv *revision.KeyValue) { kv.CreateRevision++ },
		"changed": func(kv *revision.KeyValue) { kv.ModRevision++ },
		"version": func(kv *revision.KeyValue) { kv.Version++ },
		"lease":   func(kv *revision.KeyValue) { kv.Lease++ },
	} {
		want := revision.KeyValue{
			Key: kv.Key, Value: []byte("v"), CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision,
			Version: kv.Version, Lease: kv.Lease,
		}
		change(&want)
		d := &digest{spans: [][]byte{kv.Key}, sums: make([]keySum, 1)}
		d.sums[0].add(want)
		d.database.Revision = revision.Revision(kv.ModRevision)
		err := d.compare(t.Context(), e.KV.(*clientv3.Client).ActiveConnection(), nil)
		if (err == nil) != (name == "nothing") {
			t.Errorf("%s differs: %v", name, err)
		}
	}
}

// TestVerdicts checks what fails a drill, and what only keeps it from running.
func TestVerdicts(t *testing.T) {
	r := newRecorded(t, "3.6")
	program := func(name string) func(*Options) {
		return func(o *Options) { o.Etcd = []string{o.Etcd[0], name} }
	}
	empty := must(repo.Open(t.Context(), repotest.StoreOf(t), "main"))
	other := []age.Identity{must(age.GenerateX25519Identity())}
	for name, change := range map[string]func(*Options){
		"no identity":      func(o *Options) { o.Identities = nil },
		"another identity": func(o *Options) { o.Identities = other },
		"no such backup":   func(o *Options) { o.Point.ID = object.NewSnapshotID(time.Now()) },
		"no such revision": func(o *Options) { o.Point.Revision = r.newest + 9 },
		"no backups":       func(o *Options) { o.Repo = empty },
		"etcd is killed":   program("killed"),
		"no program":       func(o *Options) { o.Etcd = []string{"/missing"} },
	} {
		if res, err := r.drill(t, change); err == nil {
			t.Errorf("%s: a verdict: %+v", name, res)
		}
	}
	wantFailure := func(change func(*Options), phase, problem string) {
		t.Helper()
		res, err := r.drill(t, change)
		if err != nil || res.OK || !strings.HasSuffix(phases(res), phase) ||
			!strings.Contains(res.Problem, problem) || strings.Contains(res.Problem, "/secret/key") {
			t.Errorf("%+v, %v; want %q in phase %s", res, err, problem, phase)
		}
	}
	wantFailure(program("crash"), "boot", "etcd does not start")

	if _, err := OpenNewest(t.Context(), r.Repo, r.Identities); err != nil {
		t.Error(err)
	}
	if _, err := OpenNewest(t.Context(), r.Repo, other); fail.ExitCode(err) != fail.Wanting {
		t.Errorf("another identity: %v", err)
	}

	path := filepath.Join(r.dir, r.snapshot.Object.Key)
	data := must(os.ReadFile(path))
	data[len(data)-99] ^= 1
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	wantFailure(nil, "fetch", "damaged")
	wantFailure(func(o *Options) { o.Point.ID = point.Newest }, "fetch", "damaged")
}

// TestStoreDown stops S3 between locating and fetching. That is no failed drill.
func TestStoreDown(t *testing.T) {
	ctx := t.Context()
	s3 := lab.StartS3(t, lab.S3Options{})
	cfg := s3.StoreConfig()
	cfg.S3.Attempts = 1
	r := must(repotest.TrustingAnybody(repo.Open(ctx, must(store.Open(ctx, cfg)), "main")))
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	must(backup.Create(ctx, backup.CreateOptions{
		Repo: r, Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: etcd.Endpoints()}}, Host: "m1",
		Unencrypted: true, Spool: snapshot.SpoolOptions{Dir: t.TempDir()},
	}))
	o := Options{Repo: r, Scratch: t.TempDir(), Host: "h", Located: func(*point.Located) { s3.Kill() }}
	for _, when := range []string{"during", "before"} {
		if res, err := Run(ctx, o); !errors.Is(err, store.Unreachable) {
			t.Errorf("%s the drill: %+v, %v", when, res, err)
		}
	}
}

func TestEstimate(t *testing.T) {
	d := coord.Drill{Bytes: 1 << 30, RestoreSeconds: 30}
	d.Phases = []coord.DrillPhase{{Name: "boot", Seconds: 10}}
	for bytes, want := range map[int64][2]float64{1 << 20: {20, 10}, 2 << 30: {40, 20}} {
		if got := Estimate(d, bytes); [2]float64{got.RebuildSeconds, got.BootSeconds} != want {
			t.Errorf("%d bytes: %+v, want %v", bytes, got, want)
		}
	}
}
