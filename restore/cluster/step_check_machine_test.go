package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

// TestExpired: etcd starts with an old CA beside its successor, but not with an expired certificate of its
// own.
func TestExpired(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		cert    host.Certificate
		refused bool
	}{
		{host.Certificate{Use: "peer", NotAfter: now.Add(time.Hour)}, false},
		{host.Certificate{Use: "peer", NotAfter: now.Add(-time.Hour)}, true},
		{host.Certificate{Use: "peer CA", NotAfter: now.Add(-time.Hour)}, false},
		{host.Certificate{Use: "peer CA", Err: "it does not exist"}, true},
	} {
		if err := checkCertificate(c.cert, now); (err != nil) != c.refused {
			t.Errorf("%+v: %v", c.cert, err)
		}
	}
}

// TestOlderImage: installing a program does not help a static pod.
func TestOlderImage(t *testing.T) {
	e := &host.Workload{Kind: host.StaticPod}
	e.Manifest, e.Image = "/manifests/etcd.yaml", "etcd:3.5.21-0"
	got := fail.AdviceOf(checkVersion(e, semver.New("3.5.21"), "3.6")).String()
	if !strings.HasPrefix(got, "in /manifests/etcd.yaml, replace the image etcd:3.5.21-0 with one of etcd 3.6; ") {
		t.Error(got)
	}
}

// TestWarnings: what is unusual about a machine is reported, and does not stop a restore or its rollback.
func TestWarnings(t *testing.T) {
	t.Parallel()
	m := newMasters(t)
	h, b := m.hosts["m1"], m.basis()
	site := siteOf(h, openRepo(t, m.dir))
	b.IgnoreClocks = true
	if warnings, err := site.Check(t.Context(), b); warnings != nil || err != nil {
		t.Fatalf("an ordinary machine: %q, %v", warnings, err)
	}
	b.EtcdVersion = "3.7.0"
	_, err := site.Check(t.Context(), b)
	wantError(t, err, fail.Unsafe, "the data are made for etcd 3.7")

	b.EtcdVersion, b.OldClusterID = "3.4.0", 7
	cert, err := os.ReadFile(lab.NewCA(t).Issue(t, "m1", time.Now().AddDate(0, 0, 29)).Cert)
	m.check(err)
	fixture.Put(t, h.Root, "soon.crt", string(cert))
	fixture.Put(t, h.Root, "etc/etcd.env", h.Env(t)+"ETCD_CERT_FILE=/soon.crt\n")
	fixture.Put(t, h.Root, "sys/fs/selinux/enforce", "1")
	m.putScript("m1", "sbin/restorecon", `ls "$2"; exit 1`)
	m.hosts["m2"] = dirhost.New(t, "m2", lab.Tool(t, "etcd-3.7"), m.hosts["m2"].Env(t))
	m.check(os.MkdirAll(filepath.Join(m.hosts["m2"].Root, "var/lib"), 0o755))
	empty := m.hosts["m3"] // as a node kit leaves it
	m.check(os.RemoveAll(filepath.Join(empty.Root, "var/lib/etcd")))
	m.check(empty.Control().Hold(t.Context(), &host.Detect(empty.Root).Etcds[0]))

	c := m.crew(m.open(b))
	var mu sync.Mutex
	var said strings.Builder
	for _, r := range c.runners {
		r.Say = func(line string) { mu.Lock(); defer mu.Unlock(); said.WriteString(line + "\n") }
		r.Warn = func(w term.Warning) { r.Say(w.String()) }
	}
	c.until(Start)
	m.check(c.on(m.names, c.rollback))
	for _, want := range []string{
		"upgrades by one minor version only", "m2 has etcd 3.7.", "the backup is of another cluster",
		"/soon.crt expires on", "/var/lib/etcd failed: exit status 1 member",
		"start it: steward restore plan",
	} {
		if !strings.Contains(said.String(), want) {
			t.Errorf("%q is missing from:\n%s", want, &said)
		}
	}
}

// putScript adds a program to a machine.
func (m *masters) putScript(name, file, text string) {
	root := m.hosts[name].Root
	syscall.ForkLock.Lock() // a child that inherited the open file would make it busy
	defer syscall.ForkLock.Unlock()
	fixture.Put(m.t, root, file, "#!/bin/sh\n"+text+"\n")
	m.check(os.Chmod(filepath.Join(root, file), 0o755))
}
