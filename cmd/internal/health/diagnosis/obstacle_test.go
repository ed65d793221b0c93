package diagnosis

import (
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/membership/pki/check"
)

const (
	manifest = "etc/kubernetes/manifests/etcd.yaml"
	podLogs  = "var/log/pods/kube-system_etcd-m1_0f/etcd/"
	refusal  = "2027-01-01T03:00:00Z stderr F flag provided but not defined: -enable-v2\n" +
		"2027-01-01T03:00:00Z stderr F Usage:\n"
)

// writePod gives a machine a static pod of etcd that has no process.
func writePod(t *testing.T, root string, flags ...string) {
	fixture.Put(t, root, manifest, `kind: Pod
metadata: {name: etcd, namespace: kube-system}
spec:
  hostNetwork: true
  containers:
  - name: etcd
    image: etcd:3.6.5
    command: [etcd, --name=m1, --data-dir=/var/lib/etcd, --listen-peer-urls=http://`+lab.NoListener+`, `+
		strings.Join(append([]string{"--listen-client-urls=http://" + lab.NoListener}, flags...), ", ")+`]
    volumeMounts: [{name: data, mountPath: /var/lib/etcd}]
  volumes: [{name: data, hostPath: {path: /var/lib/etcd}}]
`)
}

func diagnoseRoot(t *testing.T, root string) (ended, obstacle *host.Cause) {
	m := host.Detect(root)
	control := control.New(m)
	s := Latest(t.Context(), control, forge.Must(m.Etcd("")))
	ended = s.Ended(t.Context())
	return ended, s.Obstacle(t.Context(), control, ended)
}

// age moves a log's last write, so that the order of writes does not depend on the clock's resolution.
func age(root, log string, by time.Duration) {
	forge.Must(0, os.Chtimes(root+"/"+podLogs+log, time.Time{}, time.Now().Add(-by)))
}

func TestRefusedFlagOfPod(t *testing.T) {
	root := t.TempDir()
	writePod(t, root, "--enable-v2=true")
	fixture.Put(t, root, podLogs+"0.log", "panic: tocommit(9) is out of range [lastIndex(1)]\n")
	fixture.Put(t, root, podLogs+"1.log", refusal)
	age(root, "1.log", -time.Minute)
	ended, obstacle := diagnoseRoot(t, root)
	if ended == nil || ended.File != "/"+manifest || obstacle != ended || !ended.Holds {
		t.Fatalf("got %+v and %+v, want the flag and its manifest as both", ended, obstacle)
	}

	// Another image may accept the flag.
	age(root, "0.log", time.Hour)
	age(root, "1.log", time.Minute)
	ended, obstacle = diagnoseRoot(t, root)
	if ended == nil || obstacle != nil {
		t.Errorf("after a change of the manifest: got %+v and %+v, want only the old error", ended, obstacle)
	}
	if ended != nil && (ended.Holds || time.Since(ended.Seen) < time.Minute || ended.Seen.IsZero()) {
		t.Errorf("got %+v, want the time of that start, and no claim that the error holds", ended)
	}
}

// TestPodBetweenStarts: a kubelet repeats a failed start at once, and creates the log before the process.
func TestPodBetweenStarts(t *testing.T) {
	root := t.TempDir()
	writePod(t, root, "--enable-v2=true")
	fixture.Put(t, root, podLogs+"0.log", refusal)
	fixture.Put(t, root, podLogs+"1.log", "")
	age(root, "0.log", time.Second)
	m := host.Detect(root)
	synctest.Test(t, func(t *testing.T) {
		go func() {
			time.Sleep(time.Second)
			fixture.Put(t, root, podLogs+"1.log", refusal)
		}()
		ended := Settled(t.Context(), control.New(m), forge.Must(m.Etcd(""))).Ended(t.Context())
		if time.Sleep(time.Second); ended == nil || ended.ID != refusedFlags {
			t.Errorf("got %+v, want the refused flag", ended)
		}
	})
}

// TestRefusedValue: etcd names the setting of a bad value without dashes, or not at all.
func TestRefusedValue(t *testing.T) {
	for _, refused := range []string{`unknown auto-compaction-mode \"hourly\"`, "cannot set both"} {
		root := t.TempDir()
		writePod(t, root, "--auto-compaction-mode=hourly")
		fixture.Put(t, root, podLogs+"0.log", `2027-01-01T03:00:00Z stderr F {"level":"warn",`+
			`"ts":"2027-01-01T03:00:00Z","msg":"failed to verify flags","error":"`+refused+`"}`+"\n")
		ended, _ := diagnoseRoot(t, root)
		if ended == nil || !strings.Contains(ended.File+hint.Join(" ", ended.Remedy...).String(), manifest) ||
			(ended.File != "") != strings.Contains(refused, "hourly") {
			t.Errorf("%s: got %+v, want the manifest", refused, ended)
		}
	}
}

func TestTakenPort(t *testing.T) {
	root, l := t.TempDir(), forge.Must(net.Listen("tcp", "127.0.0.1:0"))
	writePod(t, root, "--listen-metrics-urls=http://"+l.Addr().String())
	_, obstacle := diagnoseRoot(t, root)
	if obstacle == nil || !obstacle.Holds || !strings.Contains(obstacle.Text, l.Addr().String()) {
		t.Errorf("got %+v", obstacle)
	}
	forge.Must(0, l.Close())
	_, obstacle = diagnoseRoot(t, root)
	if obstacle != nil {
		t.Errorf("the port is free: got %+v", obstacle)
	}
}

func TestMissingMount(t *testing.T) {
	for _, c := range []struct{ file, text, want string }{
		{"etc/fstab", "/dev/sda1 / ext4 defaults 0 1\n", ""},
		{"etc/fstab", "/dev/sdb /var/lib/etcd ext4 nofail 0 2\n", "/var/lib/etcd"},
		{"etc/fstab", "\tLABEL=etcd\t/var/lib/etcd/\text4\r\n", "/var/lib/etcd"},
		{"etc/fstab", "/dev/sdb /var/lib xfs defaults", "/var/lib"},
		{"etc/fstab", "#/dev/sdb /var/lib/etcd ext4 defaults 0 2\n\n", ""},
		{"etc/fstab", "/dev/sdb /var/lib/etcd ext4 ro,noauto 0 2\n", ""},
		{"etc/fstab", "/dev/sdb /var/lib/etcd-events ext4 defaults 0 2\n", ""},
		{"etc/systemd/system/var-lib-etcd.mount", "[Mount]\nWhere=/var/lib/etcd\n", "/var/lib/etcd"},
	} {
		root := t.TempDir()
		writePod(t, root)
		fixture.Put(t, root, c.file, c.text)
		m := host.Detect(root)
		got := MissingMount(m, forge.Must(m.Etcd("")))
		if (got == nil) != (c.want == "") || (got != nil && !strings.HasSuffix(got.Text, " "+c.want)) {
			t.Errorf("%q: got %+v, want %q", c.text, got, c.want)
		}
	}
}

func TestFileOfCertificates(t *testing.T) {
	ca, other := forge.New("ca", nil, forge.CA), forge.New("other", nil, forge.CA)
	roleOf := func(path string, issuer *forge.Cert, trusted check.File) check.Role {
		leaf := forge.New("m1", issuer)
		return check.Role{
			Holder: "etcd", Kind: check.Client, Verifiers: []check.Verifier{{CA: trusted}},
			File: check.File{Path: path, Data: []byte(leaf.PEM())},
		}
	}
	for name, c := range map[string]struct {
		bundle string
		issuer *forge.Cert
		want   string
	}{
		"a wrong CA":          {other.PEM(), ca, "/ca.crt"},
		"an empty CA file":    {"", ca, "/ca.crt"},
		"a wrong certificate": {ca.PEM(), other, "/peer.crt"},
	} {
		trusted := check.File{Path: "/ca.crt", Data: []byte(c.bundle)}
		roles := check.Judge([]check.Role{
			roleOf("/peer.crt", c.issuer, trusted), roleOf("/server.crt", ca, trusted),
			{Name: "peer CA", Holder: "etcd", Kind: check.Bundle, File: trusted},
			{Name: "client CA", Holder: "etcd", Kind: check.Bundle, File: trusted},
		}, time.Now())
		got, _ := Certificates(roles, &host.Workload{Name: "etcd"})
		if got == nil || got.File != c.want {
			t.Errorf("%s: got %+v, want the file %s", name, got, c.want)
		}
	}
}

func TestFileOfUnusableKey(t *testing.T) {
	role := check.Role{
		Holder: "etcd", Kind: check.Client, Key: check.File{Path: "/peer.key", Data: []byte("cut off")},
		File: check.File{Path: "/peer.crt", Data: []byte(forge.New("m1", nil).PEM())},
	}
	got, _ := Certificates(check.Judge([]check.Role{role}, time.Now()), &host.Workload{Name: "etcd"})
	if got == nil || got.File != "/peer.key" {
		t.Errorf("got %+v", got)
	}
}
