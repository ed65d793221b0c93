package powercut

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/guest"
	"etcd-steward/integration/guest/writelog"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
)

const (
	cluster        = "main"
	stewardProgram = "/usr/local/bin/steward"
	identityFile   = "/root/identity"
)

// A site is how guest and host reach etcd and S3, which run on the host.
type site struct {
	Etcd                        string
	URL, S3, CA, Access, Secret string
	Identity                    string
}

func (s site) openStore(ctx context.Context, name string) store.Store {
	return must(store.Open(ctx, store.Config{URL: s.URL + "/" + name, S3: store.S3Options{
		Endpoint: s.S3, CAFile: s.CA, AccessKeyID: s.Access, SecretAccessKey: s.Secret,
	}}))
}

func (s site) identities() []age.Identity {
	return []age.Identity{must(age.ParseX25519Identity(s.Identity))}
}

func (s site) recipients() []age.Recipient {
	return []age.Recipient{must(age.ParseX25519Identity(s.Identity)).Recipient()}
}

func (s site) cluster() snapshot.Cluster {
	return snapshot.Cluster{Access: probe.Access{Endpoints: []string{s.Etcd}, Timeout: time.Minute}}
}

func (s site) createBackup(ctx context.Context, r *repo.Repo, spool string) error {
	_, err := backup.Create(ctx, backup.CreateOptions{
		Repo: r, Host: "host", Cluster: s.cluster(),
		Spool: snapshot.SpoolOptions{Dir: spool, Recipients: s.recipients()},
	})
	return err
}

// A rig is the guest and what it works with.
type rig struct {
	site    site
	seed    uint64
	etcd    *clientv3.Client
	load    changestest.Workload
	guest   *guest.Guest
	log     *writelog.Reader
	regions int64
	memory  string // a directory in which fsync costs nothing
	stages  []stage
	served  sync.Map // see serveOnce
}

func newRig(t *testing.T) *rig {
	n := machines.Start(t, machines.Options{})
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	endpoint := "http://" + n.HostIP + ":" + must(url.Parse(etcd.Endpoint(0))).Port()
	etcd.Stop(0)
	etcd.RestartWith(t, 0, "--listen-client-urls", etcd.Endpoint(0)+","+endpoint,
		"--advertise-client-urls", endpoint)
	etcd.WaitHealthy(t)
	s3 := lab.StartS3(t, lab.S3Options{Host: n.HostIP})
	r := &rig{seed: lab.Seed(t), etcd: etcd.Client(t), memory: must(os.MkdirTemp("/dev/shm", "powercut-"))}
	t.Cleanup(func() { os.RemoveAll(r.memory) })
	r.site = site{
		Etcd: endpoint, URL: s3.URL(), S3: s3.Endpoint, Access: s3.Access, Secret: s3.Secret,
		CA: filepath.Join(r.memory, "ca.pem"), Identity: must(age.GenerateX25519Identity()).String(),
	}
	ca := must(os.ReadFile(s3.CA.File))
	if err := os.WriteFile(r.site.CA, ca, 0o600); err != nil {
		t.Fatal(err)
	}
	r.load = changestest.Workload{
		Client: r.etcd, Seed: r.seed, Keys: 100, ValueMax: 300, Leases: true, TTL: 24 * 3600,
	}
	must(r.load.Run(t.Context(), 100))
	r.prepareStages(t)

	m := n.Machines[0]
	m.Install(t, machines.Program(t, "cmd/steward"), stewardProgram)
	m.Install(t, machines.TestsOf(t, "integration/powercut"), workerProgram)
	m.WriteFile(t, identityFile, r.site.Identity, 0o600, "")
	r.guest = guest.From(t, m)
	r.guest.BootWithSpare(t)
	r.guest.Script(t, fmt.Sprintf("mkdir %s; echo '%s' >%s", r.memory, ca, r.site.CA))
	r.log = r.guest.Log(t)
	must(r.log.Rest())
	return r
}

// newRepository makes a repository in S3 with one backup, and returns its objects.
func (r *rig) newRepository(t *testing.T, name string) objects {
	st := r.site.openStore(t.Context(), name)
	to := must(repo.Open(t.Context(), st, cluster))
	if err := r.site.createBackup(t.Context(), to, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	return readObjects(t, st)
}

// objects are the content of a store, by key.
type objects map[string][]byte

func readObjects(t *testing.T, st store.Store) objects {
	all := objects{}
	for _, key := range repotest.KeysOf(t, st) {
		if !isLease(key) {
			all[key] = repotest.GetRaw(t, st, key)
		}
	}
	return all
}

// compareWithEtcd returns an error unless a db file has a revision as its newest, and etcd's HashKV of it.
func (r *rig) compareWithEtcd(ctx context.Context, db string, rev object.Revision) error {
	want, err := r.etcd.HashKV(ctx, r.site.Etcd, int64(rev))
	if err != nil {
		panic(err) // not a finding about the file
	}
	return dbfile.Read(db, func(f *dbfile.File) error {
		got, err := f.Info(ctx)
		if err == nil && (got.Revision != rev || got.HashKV != want.Hash) {
			err = fmt.Errorf("%s has HashKV %08x at revision %d, etcd has %08x at %d", db, got.HashKV,
				got.Revision, want.Hash, rev)
		}
		return err
	})
}

func headOf(ctx context.Context, etcd *clientv3.Client) object.Revision {
	return object.Revision(must(etcd.Get(ctx, "any")).Header.Revision)
}

// waitUntil polls what has no event to wait for. Unlike lab.Eventually, it can be used in any goroutine.
func waitUntil(ctx context.Context, what string, reached func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for !reached() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until %s: %w", what, ctx.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil
}
