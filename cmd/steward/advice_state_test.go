package main

import (
	"io"
	"os"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
)

var stateAdvice = []adviceCase{
	{"in mid-upgrade", []health.Kind{"version-skew"}, func(t *testing.T, f *follower) {
		f.startBare(lab.EtcdOptions{Members: 3, Version: "3.5"})
		f.upgrade(2)
		f.advises("version-skew", "one member at a time, the leader last")
		leader := f.Leader(t)
		for i := range f.Members {
			if i != leader {
				f.upgrade(i)
			}
		}
		f.upgrade(leader)
		f.follow()
	}},
	{"in a downgrade", []health.Kind{"downgrade"}, func(t *testing.T, f *follower) {
		f.startBare(lab.EtcdOptions{})
		if _, err := f.Client(t).Downgrade(t.Context(), clientv3.DowngradeEnable, "3.5"); err != nil {
			t.Fatal(err)
		}
		_, command, _ := strings.Cut(f.finds("downgrade").Next.String(), "etcdctl ")
		f.must(lab.Tool(t, "etcdctl") + " " + command)
		f.met["downgrade"] = true
		f.follow()
		for _, found := range f.findings() {
			if found.Kind == "downgrade" {
				t.Errorf("after %q: %+v", command, found)
			}
		}
	}},
	{"a certificate that expires", []health.Kind{"certificate"}, adviseRenewal},
	{
		"another history",
		[]health.Kind{health.Divergence, health.AlarmCorrupt},
		func(_ *testing.T, f *follower) {
			f.diverge()
			f.raise(f.idOf(2), pb.AlarmType_CORRUPT)
			f.finds(health.Divergence)
			f.alike(health.Divergence, health.AlarmCorrupt)
			f.follow()
		},
	},
}

// upgrade restarts a member with etcd 3.6 unless it already runs that version.
func (f *follower) upgrade(i int) {
	f.t.Helper()
	if f.Members[i].Version == "3.6" {
		return
	}
	f.Stop(i)
	f.Members[i].Version = "3.6"
	f.Restart(f.t, i)
	f.WaitHealthy(f.t)
}

// adviseRenewal reissues the certificate, which etcd reads at the next handshake.
func adviseRenewal(t *testing.T, f *follower) {
	ca := lab.NewCA(t)
	pair := ca.Issue(t, "etcd", time.Now().Add(72*time.Hour))
	f.startBare(lab.EtcdOptions{TLS: true, ServerPair: pair})
	f.settings = append(f.settings, "tls: {ca: "+ca.File+", cert: "+f.Pair.Cert+", key: "+f.Pair.Key+"}")
	f.advises("certificate", "steward tls rotate leaf")
	ca.Issue(t, "etcd", time.Now().Add(lab.Valid))
	f.follow()
}

// diverge restores two of three members with the previous token and URLs. The third one joins them with its
// old data.
func (f *follower) diverge() {
	t := f.t
	t.Helper()
	f.start(lab.EtcdOptions{Members: 3})
	for range 20 {
		f.put()
	}
	file := f.path("snapshot.db")
	f.snapshot(file)
	for range 40 {
		f.put()
	}
	var initial []string
	for i, m := range f.Members {
		f.Stop(i)
		initial = append(initial, m.Name+"="+m.PeerURL)
	}
	for _, m := range f.Members[:2] {
		lab.Etcdutl(t, "snapshot", "restore", file, "--name", m.Name, "--initial-cluster",
			strings.Join(initial, ","),
			"--initial-cluster-token", "lab", "--initial-advertise-peer-urls", m.PeerURL, "--data-dir",
			f.path(m.Name))
	}
	// If only one member was restored, the old one becomes the leader, since its log is longer. The other one
	// follows it.
	f.RestartWith(t, 0, "--data-dir", f.path("m0"))
	f.RestartWith(t, 2)
	f.WaitHealthy(t, 0, 2)
	f.RestartWith(t, 1, "--data-dir", f.path("m1"))
	f.WaitHealthy(t)
	f.wrong = "m2"
}

func (f *follower) snapshot(path string) {
	f.t.Helper()
	r, err := f.Client(f.t).Snapshot(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	defer func() { _ = r.Close() }()
	b, err := io.ReadAll(r)
	if err == nil {
		err = os.WriteFile(path, b, 0o600)
	}
	if err != nil {
		f.t.Fatal(err)
	}
}
