package planner

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/restore/install"
)

// TestKitCommands: what is printed after a restore can be typed as it is.
func TestKitCommands(t *testing.T) {
	k := &RestoredKit{
		Manifest: &kit.Manifest{Host: "m2"}, args: []string{"--host", "m2", "--id", "ID", "--store", "/a b"},
		Plan: &install.Plan{Files: []install.File{
			{Path: "/etc/crio/crio.conf", Action: install.Write},
			{Path: "/etc/containerd/config.toml", Action: install.Unchanged},
			{Path: "/etc/hosts", Action: install.LeaveOut, Why: "outside"},
		}},
	}
	var p term.Page
	k.PrintResult(&p)
	for _, want := range []string{
		": systemctl restart crio\n", "steward restore kit --to /root/kit --host m2 --id ID --store '/a b'\n",
	} {
		if !strings.Contains(p.String(), want) {
			t.Errorf("%q is missing:\n%s", want, p.String())
		}
	}
	if strings.Contains(p.String(), "restart containerd") {
		t.Errorf("an unchanged runtime is restarted:\n%s", p.String())
	}
}

// TestAfterKit: a member that a restore has left out cannot be replaced.
func TestAfterKit(t *testing.T) {
	r := newRig(t)
	r.addEtcd(parked, "etcd", 12379)
	next := func() string { return strings.Join(r.node().AfterKit(t.Context(), nil), "\n") }
	if got := next(); !strings.Contains(got, "steward member replace m2\n") {
		t.Errorf("while it is a member:\n%s", got)
	}
	alone, data := repotest.NewManifest(r.backup.Timeline, 43, time.Now())
	alone.Source.Members = r.backup.Source.Members[:1]
	r.must(r.sources.repo.PutData(t.Context(), alone, repotest.Source(data)))
	r.must(r.sources.repo.PutManifest(t.Context(), alone))
	got := next()
	if !strings.Contains(got, "steward member add m2 http://127.0.0.2:12380\n") ||
		strings.Contains(got, "member replace") {
		t.Errorf("once it is left out:\n%s", got)
	}
}

// TestAfterKitOnK3s: the next command reads the same store.
func TestAfterKitOnK3s(t *testing.T) {
	const flags = "--config /root/s.yaml --store s3://backups/prod --s3-endpoint https://s3.example " +
		"--s3-path-style --s3-ca-file ca.pem --identity id.txt --trust m1"
	root := t.TempDir()
	err := os.MkdirAll(filepath.Join(root, "var/lib/rancher/k3s/server/db/etcd"), 0o700)
	if err != nil {
		t.Fatal(err)
	}
	m := host.Detect(root)
	n := &Node{Machine: func() *host.Machine { return m }}
	n.Hints.Reading = strings.Fields(flags)
	n.Hints.Complete = m.Owner.Adapt
	next := strings.Join(n.AfterKit(t.Context(), nil), "\n")
	if !strings.Contains(next, "steward backup export --to-revision newest "+flags+" --to ") {
		t.Errorf("got %s", next)
	}
}

func TestKitNeedsItsEtcdProgram(t *testing.T) {
	root := t.TempDir()
	n := &Node{Machine: func() *host.Machine { return host.Detect(root) }}
	k := &kit.Kit{Entries: []kit.Entry{{Data: []byte("[Service]\nExecStart=/opt/etcd --name m1\n")}}}
	if err := n.CheckEtcdProgram(k); err == nil || !strings.Contains(err.Error(), "starts /opt/etcd") {
		t.Errorf("without the program: %v", err)
	}
	err := errors.Join(os.Mkdir(root+"/opt", 0o755), os.WriteFile(root+"/opt/etcd", nil, 0o600))
	if err = errors.Join(err, n.CheckEtcdProgram(k)); err != nil {
		t.Errorf("with the program: %v", err)
	}
}
