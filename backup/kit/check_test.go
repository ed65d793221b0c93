package kit_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"

	"etcd-steward/backup/kit"
	"etcd-steward/integration/fixture"
)

// master is a control plane whose certificates and keys fit together.
const master = `
-- etc/systemd/system/etcd.service --
[Service]
ExecStart=/usr/bin/etcd --initial-cluster m1=https://10.0.0.11:2380 --cert-file /etc/etcd/server.crt \
  --key-file /etc/etcd/server.key --trusted-ca-file /etc/etcd/ca.crt --peer-trusted-ca-file /etc/etcd/ca.crt \
  --peer-cert-file /etc/etcd/peer.crt --peer-key-file /etc/etcd/peer.key
-- etc/systemd/system/kube-apiserver.service --
[Service]
ExecStart=/usr/bin/kube-apiserver --etcd-cafile=/etc/etcd/ca.crt --etcd-certfile=/etc/kubernetes/client.crt \
  --etcd-keyfile=/etc/kubernetes/client.key --service-account-key-file=/etc/kubernetes/sa.pub \
  --service-account-signing-key-file=/etc/kubernetes/sa.key
-- etc/systemd/system/kubelet.service --
[Service]
ExecStart=/usr/bin/kubelet --kubeconfig=/etc/kubernetes/kubelet.conf
-- etc/kubernetes/kubelet.conf --
kind: Config
users:
- user:
    client-certificate-data: {{base64 cert kubelet ca}}
    client-key-data: {{base64 key kubelet}}
-- etc/etcd/ca.crt --
ca ca
-- etc/etcd/server.crt --
cert server ca m1,10.0.0.11
-- etc/etcd/server.key --
key server
-- etc/etcd/peer.crt --
cert peer ca m1
-- etc/etcd/peer.key --
key peer
-- etc/kubernetes/client.crt --
cert client ca
-- etc/kubernetes/client.key --
key client
-- etc/kubernetes/sa.pub --
public sa
-- etc/kubernetes/sa.key --
key sa
`

// TestCheck: a good kit has no problem, and each of these changes is found.
func TestCheck(t *testing.T) {
	for name, c := range map[string]struct{ from, to, want string }{
		"good": {"", "", ""},
		"expired": {
			"cert server ca m1", "expired server ca m1",
			"/etc/etcd/server.crt: certificate CN=server expired on DATE m1 10.0.0.11",
		},
		"expired kubelet": {
			"cert kubelet ca", "expired kubelet ca",
			"/etc/kubernetes/kubelet.conf: certificate CN=kubelet expired on DATE\n" +
				"/etc/kubernetes/kubelet.conf: the kubelet does not start with an expired certificate",
		},
		"another key": {
			"key peer", "key another",
			"/etc/etcd/peer.crt: does not match its key /etc/etcd/peer.key (etcd --peer-cert-file)",
		},
		"kubelet's key": {
			"base64 key kubelet", "base64 key another",
			"/etc/kubernetes/kubelet.conf: client certificate and key do not match",
		},
		"another CA": {
			"cert client ca", "cert client other",
			"/etc/kubernetes/client.crt: not accepted by etcd --trusted-ca-file",
		},
		"service accounts": {
			"public sa", "public another",
			"/etc/kubernetes/sa.key: kube-apiserver does not accept the tokens that it signs",
		},
		"no certificate": {
			"cert client ca", "nothing",
			"/etc/kubernetes/client.crt: contains no certificate (kube-apiserver --etcd-certfile)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text := master
			if c.from != "" {
				if text = strings.Replace(master, c.from, c.to, 1); text == master {
					t.Fatalf("the master has no %q", c.from)
				}
			}
			root := fixture.Certified(t, txtar.Parse([]byte(text)))
			if _, err := os.Stat(filepath.Join(root, "etc/etcd/ca.crt")); err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, p := range collect(t, root, kit.Options{}).Check(time.Now()) {
				line, _, _ := strings.Cut(p.Path+": "+p.Problem, ": x509")
				yesterday := time.Now().Add(-24 * time.Hour).UTC().Format(time.DateOnly)
				line = strings.Replace(line, yesterday, "DATE", 1)
				got = append(got, strings.Join(append([]string{line}, p.Names...), " "))
			}
			if diff := cmp.Diff(c.want, strings.Join(got, "\n")); diff != "" {
				t.Errorf("problems (-want +got):\n%s", diff)
			}
		})
	}
}

// TestNeededKeys: of the keys that a kubeadm master's kit leaves out, a program reads one.
func TestNeededKeys(t *testing.T) {
	a, err := txtar.ParseFile("testdata/kubeadm.txtar")
	if err != nil {
		t.Fatal(err)
	}
	k := collect(t, fixture.Certified(t, a), kit.Options{})
	all := []string{"/etc/kubernetes/pki/ca.key", "/etc/kubernetes/pki/etcd/ca.key"}
	if diff := cmp.Diff(all, k.OmittedCAKeys()); diff != "" {
		t.Errorf("omitted keys (-want +got):\n%s", diff)
	}
	got := k.NeededKeys()
	if diff := cmp.Diff([]string{"/etc/kubernetes/pki/ca.key"}, got); diff != "" {
		t.Errorf("keys (-want +got):\n%s", diff)
	}
}
