package check

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
)

// verdictsOf returns a sorted line for each role of a machine, with the codes of its problems.
func verdictsOf(t *testing.T, root string, o CollectOptions) (lines []string) {
	for _, r := range Judge(CollectMachine(t.Context(), host.Detect(root), o), time.Now()) {
		line := r.Role + " " + strings.TrimPrefix(r.Where, "/etc/kubernetes/") + " " + r.State
		for _, p := range r.Problems {
			line += " " + p.Code
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return lines
}

func TestControlPlane(t *testing.T) {
	want := []string{
		"API server CA pki/etcd/ca.crt ok",
		"API server pki/apiserver-etcd-client.crt fails untrusted",
		"client CA pki/etcd/ca.crt ok",
		"client pki/etcd/prometheus.crt fails expired",
		"gateway pki/etcd/gateway.crt ok",
		"health check pki/etcd/healthcheck-client.crt ok",
		"kube CA pki/ca.crt ok",
		"kube server pki/apiserver.crt fails key",
		"kubeconfig /var/lib/kubelet/pki/kubelet-client-current.pem fails unreadable",
		"kubeconfig admin.conf fails expired",
		"metrics http://0.0.0.0:2381 ok",
		"peer server http://10.0.0.1:2380 warning plaintext",
		"server pki/etcd/server.crt fails name",
	}
	root := fixture.Certified(t, forge.Must(txtar.ParseFile("testdata/master.txtar")))
	if diff := cmp.Diff(want, verdictsOf(t, root, CollectOptions{Thorough: true})); diff != "" {
		t.Error(diff)
	}
}

// TestRunningGateway starts etcd with a CA file that lacks the issuer of its own certificate. Once the file
// is fixed, only the running process can tell that the gateway still fails.
func TestRunningGateway(t *testing.T) {
	lab.SkipShort(t)
	clients, servers := forge.New("clients", nil, forge.CA), forge.New("servers", nil, forge.CA)
	o := newOracle(t)
	for name, ca := range map[string]*forge.Cert{
		"server": servers, "peer": servers, "api": clients,
		"admin": clients,
	} {
		c := forge.New(name, ca, loopback)
		o.put(map[string]string{
			name + ".crt": c.PEM(), name + ".key": c.KeyPEM(),
			name + "-ca.crt": servers.PEM(),
		})
	}
	o.put(map[string]string{"ca.crt": clients.PEM()})
	o.starts("3.7")
	o.put(map[string]string{"ca.crt": clients.PEM() + servers.PEM()})
	got := slices.DeleteFunc(verdictsOf(t, o.root, CollectOptions{Handshakes: patience}),
		func(line string) bool { return strings.HasSuffix(line, " ok") })
	want := []string{"client CA /ca.crt warning not-loaded", "gateway /server.crt fails rejected"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// TestAutoTLS finds the certificates that a real etcd has made for itself, and that it serves them.
func TestAutoTLS(t *testing.T) {
	lab.SkipShort(t)
	o := newOracle(t, strings.Fields(`--auto-tls --cert-file= --key-file= --trusted-ca-file=
		--peer-auto-tls --peer-cert-file= --peer-key-file= --peer-trusted-ca-file=`)...)
	o.starts("3.5")
	got := verdictsOf(t, o.root, CollectOptions{Handshakes: patience})
	for role, dir := range map[string]string{"server": "client", "peer server": "peer"} {
		if !slices.Contains(got, role+" /data/fixtures/"+dir+"/cert.pem warning auto-tls") {
			t.Errorf("%s: %q", role, got)
		}
	}
}

// FuzzKubeconfig checks that no kubeconfig causes a panic, or a role without a file.
func FuzzKubeconfig(f *testing.F) {
	m, leaf := host.Detect(f.TempDir()), forge.New("admin", nil)
	f.Add("clusters: [{cluster: {certificate-authority: ../ca.crt}}, null]\nusers: [{user: {client-key: 1}}]")
	f.Add(fmt.Sprintf("users: [{user: {client-certificate-data: %s, client-key-data: %[1]s}}]",
		base64.StdEncoding.EncodeToString([]byte(leaf.PEM()+leaf.KeyPEM()))))
	f.Fuzz(func(t *testing.T, text string) {
		c := newCollector(m, CollectOptions{})
		c.addKubeconfig(File{Path: "/admin.conf", Data: []byte(text)}, nil)
		for _, r := range Judge(c.roles, time.Now()) {
			if r.Where == "" {
				t.Errorf("%+v", r)
			}
		}
	})
}
