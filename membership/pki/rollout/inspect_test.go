package rollout

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/membership/pki"
)

func (m *masters) refuses(kind string, ca *pki.Authority, o Options, want string) {
	m.t.Helper()
	if _, err := m.draft(kind, ca, o); fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(),
		want) {
		m.t.Errorf("%v, want a refusal with %q", err, want)
	}
}

func TestRotationSparesOtherUses(t *testing.T) {
	t.Parallel()
	old, next := newCA("old"), newCA("new")
	m := newMasters(t, shape{members: 1, client: old, peer: old})
	root := m.hosts["m1"].Root
	if err := os.Symlink("etcd/pki/trusted-ca.pem", filepath.Join(root,
		"etc/kubernetes-ca.crt")); err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{
		"--client-ca-file=/etc/kubernetes-ca.crt":                 "for --client-ca-file",
		"--tls-cert-file=/etc/etcd/pki/cert.pem":                  "for --tls-cert-file",
		"--etcd-servers-overrides=/events#https://192.0.2.1:2379": "uses the etcd at https://192.0.2.1:2379",
	} {
		fixture.Put(t, root, "etc/systemd/system/kube-apiserver.service",
			"[Service]\nExecStart=/usr/bin/kube-apiserver --etcd-servers="+m.clients[0]+" "+flag+"\n")
		m.refuses(RotateCA, next, Options{}, want)
	}
	fixture.Put(t, root, "etc/etcd.env", m.hosts["m1"].Env(t)+"ETCD_FORCE_NEW_CLUSTER=true\n")
	m.refuses(RotateCA, next, Options{}, "force-new-cluster")
}

func TestRotationRefusesAPlantedKey(t *testing.T) {
	t.Parallel()
	ca := newCA("old")
	m := newMasters(t, shape{members: 1, client: ca, peer: ca})
	root := m.hosts["m1"].Root
	fixture.Put(t, root, "etc/etcd/pki/peer-key.pem", "junk")
	if err := os.Chmod(root+"/etc/etcd/pki", 0o777); err != nil {
		t.Fatal(err)
	}
	m.refuses(RotateLeaf, ca, Options{}, "its key does not match")
}

func TestEnableSparesAnotherCA(t *testing.T) {
	t.Parallel()
	m := newMasters(t, shape{members: 1})
	fixture.Put(t, m.hosts["m1"].Root, "etc/ssl/etcd/ssl/ca.pem",
		string(pki.EncodeCertificates(newCA("other").Cert)))
	m.refuses(Enable, newCA("new"), Options{}, "has another CA (CN=other)")
}

// A rotation that was closed after the swap leaves a CA that has issued no present certificate.
func TestRetire(t *testing.T) {
	t.Parallel()
	old, next := newCA("old"), newCA("new")
	m := newMasters(t, shape{members: 1, client: next, peer: next})
	fixture.Put(t, m.hosts["m1"].Root, "etc/etcd/pki/trusted-ca.pem", string(pki.EncodeCertificates(old.Cert,
		next.Cert)))
	retire := Options{Retire: string(pki.EncodeCertificates(old.Cert))}
	m.open(RotateCA, next, retire).startAll()(fail.OK)
	m.checkMutual(next)
	m.accepts(false, "the old CA's certificate", clientOf(old, next))
}

func TestCAIsNoAutoTLSCertificate(t *testing.T) {
	var m Member
	m.PeerURLs = []string{"https://10.0.0.1:2380"}
	if isFromAutoTLS(certificates{newCA("planted").Cert}, m) {
		t.Error("one machine can make all others trust a CA")
	}
}
