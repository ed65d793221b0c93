package cli

import (
	"bytes"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/guest"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/membership/pki"
)

// placeCAKey puts the CA's key beside its certificate, as installers do.
func placeCAKey(f *fleet, m *machines.Member) {
	name := strings.NewReplacer(".crt", ".key", ".pem", "-key.pem").Replace(m.Files.CA)
	m.WriteFile(f.t, name, f.c.CA.KeyPEM(f.t), 0o600, "")
}

// typeIssueHint runs the tls issue command of a refusal.
func typeIssueHint(f *fleet, m *machines.Member, r machines.Result) {
	f.t.Helper()
	hint := regexp.MustCompile("`steward (tls issue[^`]*)`").FindStringSubmatch(r.Stderr)
	if hint == nil {
		f.t.Fatalf("no tls issue in %s", r.Stderr)
	}
	placeCAKey(f, m)
	f.run(0, m.Machine, append(strings.Fields(hint[1]), "--yes")...)
}

// TestMachinesIssue replaces a running member's certificates, but never by ones that are not trusted.
func TestMachinesIssue(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleet(t, 2, 2, machines.EtcdOptions{})
	m := f.c.Members[0]
	placeCAKey(f, m)
	pid, old := m.Property(t, "etcd", "MainPID"), m.ReadFile(t, m.Files.Server.Cert)
	refuseUntrustedCA(f, m)
	f.run(0, m.Machine, "tls", "issue", "--dry-run")
	f.run(2, m.Machine, "tls", "issue")
	if m.ReadFile(t, m.Files.Server.Cert) != old {
		t.Fatal("a refusal or a dry run has replaced the certificate")
	}

	// No member answers this machine once its client certificate has expired.
	expired := f.c.CA.Issue(t, m.Name, time.Now().Add(-time.Minute))
	m.Install(t, expired.Cert, m.Files.Client.Cert)
	m.Install(t, expired.Key, m.Files.Client.Key)
	m.Must(t, "chmod", "600", m.Files.Client.Key)
	f.run(0, m.Machine, "tls", "issue", "--host", "new.example", "--yes")
	f.run(0, m.Machine, "member", "list")
	served := m.Run(t.Context(), "openssl", "s_client", "-connect", m.IP+":2380").Stdout
	both, err := pki.ParseCertificates([]byte(old + served))
	if err != nil || len(both) != 2 {
		t.Fatalf("%v: %s", err, served)
	}
	for _, name := range append(pki.HostsOf(both[0]), "new.example") {
		if !slices.Contains(pki.HostsOf(both[1]), name) {
			t.Errorf("the served certificate lacks %s", name)
		}
	}
	if !bytes.Equal(both[0].RawSubject, both[1].RawSubject) || pki.HasKey(both[0], both[1].PublicKey) ||
		m.Property(t, "etcd", "MainPID") != pid {
		t.Error("want the same subject, a new key, and no restart")
	}
	m.Systemctl(t, "restart", "etcd") // the quorum needs new connections between the peers
	f.c.WaitHealthy(t)

	// Even if this member trusts another CA, its peer does not.
	m.Script(t, "cp /root/other/ca.crt "+m.Files.CA+"; systemctl stop etcd")
	f.refuses(m, f.c.Members[1].IP, "tls", "issue", "--ca", "/root/other", "--yes")
}

func refuseUntrustedCA(f *fleet, m *machines.Member) {
	t, other := f.t, []string{"tls", "issue", "--ca", "/root/other", "--yes"}
	f.run(0, m.Machine, "tls", "init", "/root/other", "--no-encryption")
	f.refuses(m, "does not trust CA", other...)
	m.Script(t, "cp "+m.Files.CA+" /root/bundle; cat /root/other/ca.crt >>"+m.Files.CA)
	f.refuses(m, "might not trust CA", other...)
	f.refuses(m, "running etcd at", append(other, "--role", "admin")...)
	m.Script(t, "cp /root/bundle "+m.Files.CA)

	// etcd's user gets neither a subject nor a signing key of its choice.
	m.Script(t, "cp "+m.Files.Client.Cert+" /root/admin; openssl req -x509 -key /root/other/ca.key "+
		"-subj /O=system:masters/CN=me -out "+m.Files.Client.Cert)
	f.refuses(m, "claims the Kubernetes identity", "tls", "issue", "--yes")
	link := path.Join(path.Dir(m.Files.CA), "ca.key")
	m.Script(t, "cp /root/admin "+m.Files.Client.Cert+"; ln -s /root/other/ca.key "+link+"; chown -h etcd "+link)
	f.refuses(m, link, "tls", "issue", "--yes")
	m.Must(t, "rm", link)
}

// TestIssueForPods replaces the certificates of a static pod and of a real API server.
func TestIssueForPods(t *testing.T) {
	lab.Soak(t)
	f := newFleet(t, 1, 1, machines.EtcdOptions{Flavour: machines.StaticPod, Version: "3.5", IPv6: true})
	m := f.c.Members[0]
	f.c.RunAPIServer(t, m)
	f.c.WaitAPIServer(t, m)
	placeCAKey(f, m)
	for _, role := range []string{"apiserver", "server,peer,admin"} {
		if r := f.run(0, m.Machine, "tls", "issue", "--role", role, "--yes"); r.Stderr != "" {
			t.Errorf("unexpected warning: %s", r.Stderr)
		}
	}
	f.c.Stop(t, m)
	f.c.Start(t, m)
	f.c.WaitHealthy(t)
	f.c.WaitAPIServer(t, m)
}

// TestIssueInGuest gives one of two members a clock that is a day off.
func TestIssueInGuest(t *testing.T) {
	lab.Soak(t)
	f := newFleet(t, 2, 2, machines.EtcdOptions{})
	for _, m := range f.c.Members {
		placeCAKey(f, m)
	}
	g := guest.From(t, f.n.Machines[1])
	g.Boot(t)
	f.c.WaitHealthy(t)
	want := func(r machines.Result, code int, text string) {
		t.Helper()
		t.Log(r.Stdout + r.Stderr)
		if r.Code != code || !regexp.MustCompile(text).MatchString(r.Stdout+r.Stderr) {
			t.Errorf("exit code %d, want %d and %q", r.Code, code, text)
		}
	}
	issue := stewardArgs("tls", "issue", "--yes")
	want(g.Run(t.Context(), issue...), 0, "installed")
	for _, ahead := range []time.Duration{24 * time.Hour, -24 * time.Hour} {
		g.SetClock(t, ahead)
		want(g.Run(t.Context(), issue...), 4, "clock")
		want(f.n.Machines[0].Run(t.Context(), issue...), 4, "clock")
	}
	want(g.Run(t.Context(), stewardArgs("tls", "check")...), 3, "clock")
}
