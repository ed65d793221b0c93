package cluster

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"etcd-steward/backup"
	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/integration/crash"
	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/restore"
)

// masters are three machines that are directories. Their cluster was backed up, written to, and stopped.
type masters struct {
	t       *testing.T
	dir     string // the store, and journals
	names   []string
	hosts   map[string]dirhost.Host
	clients map[string]string // URLs
	plans   int
}

func newMasters(t *testing.T) *masters {
	t.Helper()
	if testing.Short() {
		t.Skip("starts etcd")
	}
	m := &masters{
		t: t, dir: t.TempDir(), names: []string{"m1", "m2", "m3"}, hosts: map[string]dirhost.Host{},
		clients: map[string]string{},
	}
	peers, initial := map[string]string{}, []string{}
	for _, name := range m.names {
		peers[name], m.clients[name] = "http://"+lab.FreeAddr(t), "http://"+lab.FreeAddr(t)
		initial = append(initial, name+"="+peers[name])
	}
	for _, name := range m.names {
		var env strings.Builder
		for _, setting := range [][2]string{
			{"NAME", name},
			{"DATA_DIR", "/var/lib/etcd"},
			{"LISTEN_PEER_URLS", peers[name]},
			{"INITIAL_ADVERTISE_PEER_URLS", peers[name]},
			{"LISTEN_CLIENT_URLS", m.clients[name]},
			{"ADVERTISE_CLIENT_URLS", m.clients[name]},
			{"INITIAL_CLUSTER", strings.Join(initial, ",")},
			{"INITIAL_CLUSTER_STATE", "new"},
		} {
			fmt.Fprintf(&env, "ETCD_%s=%s\n", setting[0], setting[1])
		}
		m.hosts[name] = dirhost.New(t, name, lab.Tool(t, "etcd-3.6"), env.String())
		if err := os.MkdirAll(filepath.Join(m.hosts[name].Root, "var/lib"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	m.each(control.VerbBegin)
	m.put("good")
	for _, name := range m.names { // any of them may be backed up
		m.serves(name, "good")
	}
	m.backUp()
	m.put("bad")
	m.each(control.VerbStop)
	return m
}

// each starts or stops etcd on all machines.
func (m *masters) each(verb control.Verb) {
	m.t.Helper()
	for _, h := range m.hosts {
		if err := h.Do(m.t.Context(), verb, "etcd.service"); err != nil {
			m.t.Fatal(err)
		}
	}
}

func (m *masters) endpoints() (all []string) {
	for _, name := range m.names {
		all = append(all, m.clients[name])
	}
	return all
}

func (m *masters) client(endpoints ...string) *clientv3.Client {
	m.t.Helper()
	cli, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, DialOptions: []grpc.DialOption{lab.Again()},
	})
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { _ = cli.Close() })
	return cli
}

// put writes the only key.
func (m *masters) put(value string) {
	m.t.Helper()
	cli := m.client(m.endpoints()...)
	lab.Eventually(m.t, time.Minute, "the cluster takes a write", func() error {
		ctx, cancel := context.WithTimeout(m.t.Context(), 2*time.Second)
		defer cancel()
		_, err := cli.Put(ctx, "key", value)
		return err
	})
}

func openRepo(t *testing.T, dir string) *repo.Repo {
	t.Helper()
	where := filepath.Join(dir, "store")
	if err := os.MkdirAll(where, 0o700); err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + where})
	if err != nil {
		t.Fatal(err)
	}
	r, err := repotest.TrustingAnybody(repo.Open(t.Context(), st, "main"))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (m *masters) backUp() {
	m.t.Helper()
	if _, err := backup.Create(m.t.Context(), backup.CreateOptions{
		Repo: openRepo(m.t, m.dir), Host: "m1", Unencrypted: true,
		Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: m.endpoints(), Timeout: time.Minute}},
		Spool:   snapshot.SpoolOptions{Dir: filepath.Join(m.dir, "spool")},
	}); err != nil {
		m.t.Fatal(err)
	}
}

// at returns the plans as a machine sees them.
func at(t *testing.T, dir, machine string) *planstore.Store {
	t.Helper()
	s := planstore.Open(openRepo(t, dir), filepath.Join(dir, "state", machine),
		func(format string, a ...any) { t.Logf(machine+": "+format, a...) })
	s.Machine = plan.Machine{ID: fmt.Sprintf("%032x", machine), Host: machine}
	return s
}

// basis plans a restore of the backup on m1.
func (m *masters) basis() Basis {
	m.t.Helper()
	r := openRepo(m.t, m.dir)
	root := m.hosts["m1"].Root
	next, err := disk.SuccessorPath(filepath.Join(root, "var/lib/etcd"), "planned")
	if err != nil {
		m.t.Fatal(err)
	}
	o := restore.Options{
		Repo: r, DataDir: next, Etcd: restore.EtcdHere(host.Detect(root), "", ""),
		InitialClusterToken: restore.NewToken(),
	}
	p, err := restore.Prepare(m.t.Context(), o)
	if err != nil {
		m.t.Fatal(err)
	}
	return NewBasis(p, o)
}

// begin plans a restore of the backup on m1, and opens the plan.
func (m *masters) begin() trial { return m.open(m.basis()) }

func (m *masters) open(b Basis) trial {
	m.t.Helper()
	m.plans++ // no two are the same
	draft, err := Draft(b, Origin{
		Host: fmt.Sprint("m1-", m.plans), Made: time.Now(), Title: "restore the cluster",
	})
	if err != nil {
		m.t.Fatal(err)
	}
	sealed, err := plan.New(draft)
	if err != nil {
		m.t.Fatal(err)
	}
	runner, err := at(m.t, m.dir, "m1").Runner(m.t.Context(), sealed, nil)
	if err == nil {
		err = runner.Open(m.t.Context(), sealed)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	return trial{
		Dir: m.dir, Plan: sealed.ID, Steps: len(sealed.Steps), Hosts: m.hosts,
		At: crash.At{Visited: filepath.Join(m.t.TempDir(), "visited")},
	}
}

// files returns the SHA-256 of every file of a machine's etcd.
func (m *masters) files(name string) map[string]string {
	m.t.Helper()
	all := map[string]string{}
	root := m.hosts[name].Root
	for _, dir := range []string{"var/lib/etcd", "etc"} {
		walk := func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || strings.Contains(path, "-restore-") {
				return err
			}
			text, err := os.ReadFile(path)
			all[strings.TrimPrefix(path, root)] = fmt.Sprintf("%x", sha256.Sum256(text))
			return err
		}
		if err := filepath.WalkDir(filepath.Join(root, dir), walk); err != nil {
			m.t.Fatal(err)
		}
	}
	return all
}

// trial is what a process that will be killed is to do.
type trial struct {
	crash.At
	Dir   string // of the masters
	Plan  string
	Steps int
	Hosts map[string]dirhost.Host
	Back  bool // roll back
	// Patience is how long an absent store is waited for; 0: the normal time.
	Patience time.Duration
}

func (j trial) run(t *testing.T) (killed bool) {
	t.Helper()
	return crash.Run(t, "restore/cluster", "TestCrashChild", j)
}

// TestCrashChild is a process of TestCrash: it executes the parts of all machines.
func TestCrashChild(t *testing.T) {
	var j trial
	crash.Job(t, &j)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	j.parts(ctx, t, j.Reach, func(name string, err error) {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	})
}

// parts executes the parts of all machines side by side. hook is called before and after each action.
func (j trial) parts(ctx context.Context, t *testing.T, hook func(point string),
	ended func(name string, err error),
) {
	t.Helper()
	var all []func()
	for name, h := range j.Hosts {
		site := siteOf(h, openRepo(t, j.Dir))
		s := at(t, j.Dir, name)
		p, err := s.Load(ctx, j.Plan)
		if err != nil {
			t.Fatal(err)
		}
		r, err := s.Runner(ctx, p, site.Actions())
		if err != nil {
			t.Fatal(err)
		}
		acceptCode(t, j.Dir, p, r)
		r.Poll, r.Patience = 20*time.Millisecond, j.Patience
		r.Hook = func(point string) {
			if strings.Contains(point, " do ") || strings.Contains(point, " undo ") {
				hook(name + " " + point)
			}
		}
		all = append(all, func() {
			if j.Back {
				_, err = r.Rollback(ctx, p, name)
			} else {
				err = r.Run(ctx, p, name)
			}
			ended(name, err)
		})
	}
	var wait sync.WaitGroup
	for _, run := range all { // once all are ready, as a hook may take the store away
		wait.Go(run)
	}
	wait.Wait()
}

// acceptCode gives a machine the code of a plan that m1 has opened.
func acceptCode(t *testing.T, dir string, p *plan.Plan, r *plan.Runner) {
	t.Helper()
	if _, err := r.Code(p.ID); err == nil {
		return
	}
	first, err := at(t, dir, "m1").Runner(t.Context(), p, nil)
	if err != nil {
		t.Fatal(err)
	}
	code, err := first.Code(p.ID)
	if err == nil {
		err = r.Accept(t.Context(), p, code)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// hurry is the pace on loopback.
var hurry = Pace{
	Poll: 50 * time.Millisecond, Silent: time.Minute, Agree: 2 * time.Minute, Ready: time.Minute,
}

// TestCrash kills a restore before and after every step on every machine, and continues: the cluster is
// restored all the same.
func TestCrash(t *testing.T) {
	t.Parallel()
	m := newMasters(t)
	j := m.begin()
	j.At = crash.Fresh(t)
	for range 200 {
		if !j.run(t) {
			break
		}
	}
	if n := len(j.Points()); n != 2*j.Steps {
		t.Errorf("it was killed at %d points, want two for each of %d steps: %q", n, j.Steps, j.Points())
	}
	for _, name := range m.names {
		got, err := m.client(m.clients[name]).Get(t.Context(), "key", clientv3.WithSerializable())
		if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "good" {
			t.Errorf("%s has %v, %v", name, got, err)
		}
	}
}
