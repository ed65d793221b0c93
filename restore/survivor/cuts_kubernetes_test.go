package survivor

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
)

// TestLostPagesOfKubernetes is TestLostPages on what a real API server and its controllers write.
func TestLostPagesOfKubernetes(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	p := controlplane.Start(t, controlplane.Options{APIFlags: []string{"--etcd-compaction-interval=5s"}})
	s := &cutSite{
		cutPlan: cutPlan{name: "Kubernetes"}, t: t, rng: rand.New(rand.NewPCG(lab.Seed(t), 0)), c: p.Etcd,
		version: p.Etcd.Version,
	}
	deploy := func(i int) {
		p.Kubectl(t, "create", "deployment", fmt.Sprint("web-", i), "--image", "web", "--replicas", "3")
		if i%3 == 2 {
			p.Kubectl(t, "delete", "deployment", fmt.Sprint("web-", i-1), "--wait=false")
		}
	}
	for i := range 20 {
		deploy(i)
	}
	s.beginLogAnew()
	for i := range 30 {
		deploy(20 + i)
	}
	time.Sleep(11 * time.Second) // for two compactions
	for i := range 16 {
		p.Kubectl(t, "create", "configmap", fmt.Sprint("settings-", i))
		time.Sleep(150 * time.Millisecond) // for etcd's commit
		s.commits = append(s.commits, s.pausedCommit())
	}
	p.KillControllers()
	p.KillAPIServers()
	p.Etcd.Kill(0)
	for i, c := range s.commits { // the controllers never rest, so only the sound files tell what was there
		t.Run(fmt.Sprint("commit ", i), func(t *testing.T) {
			r, err := recoverWith(t, s.with(c))
			must(t, err)
			if !r.Complete {
				t.Fatalf("a sound directory is %+v", r.Best())
			}
			s.commits[i].acked = contentsOf(t, startRestored(t, s.version, r.File).Client(t))
		})
	}
	var sum tally
	for i := range 60 {
		t.Run(fmt.Sprint(i), func(t *testing.T) { s.tryCut(t, &sum) })
	}
	t.Logf("%d keys; %+v", len(s.commits[0].acked), sum)
}

// beginLogAnew restores the member in place, so that its log lacks the first writes.
func (s *cutSite) beginLogAnew() {
	m, db := s.c.Members[0], filepath.Join(s.t.TempDir(), "db")
	s.c.Stop(0)
	must(s.t, cmp.Or(os.Rename(s.files().db, db), os.RemoveAll(m.DataDir)))
	lab.Etcdutl(s.t, "snapshot", "restore", db, "--skip-hash-check", "--data-dir", m.DataDir, "--name", m.Name,
		"--initial-cluster", m.Name+"="+m.PeerURL, "--initial-advertise-peer-urls", m.PeerURL)
	s.c.Restart(s.t, 0)
	s.c.WaitHealthy(s.t)
}

func (s *cutSite) pausedCommit() commit {
	defer s.c.Pause(s.t, 0)()
	db, errDB := os.ReadFile(s.files().db)
	log, errLog := os.ReadFile(s.segment())
	must(s.t, cmp.Or(errDB, errLog))
	return commit{db: db, log: slices.Concat(bytes.TrimRight(log, "\x00"), make([]byte, pageSize))}
}
