package certfile

import (
	"crypto/x509"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"etcd-steward/internal/host"
)

const (
	etcdPod    = "/etc/kubernetes/manifests/etcd.yaml"
	apiPod     = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	daemonUnit = "/etc/systemd/system/stewardd.service"
)

func podWith(program, mount, flags string) string {
	return fmt.Sprintf(`apiVersion: v1
kind: Pod
metadata: {name: %[1]s}
spec:
  hostNetwork: true
  containers:
  - command: [%[1]s, %[3]s]
    volumeMounts: [{name: pki, mountPath: %[2]s}]
  volumes: [{name: pki, hostPath: {path: %[2]s}}]
`, program, mount, strings.Join(strings.Fields(flags), ", "))
}

func etcdOf(m *host.Machine) *host.Workload {
	e, _ := m.Etcd("")
	return e
}

func describe(l Layout) string {
	var all []string
	for _, p := range l.Pairs {
		all = append(all, fmt.Sprint(p.Roles, p.Cert))
	}
	return strings.Join(append(all, l.Bundles()...), " ")
}

func TestLayouts(t *testing.T) {
	server := unitWith("--cert-file /p/s --key-file /p/k --trusted-ca-file /p/ca")
	for _, c := range []struct {
		find  func(*host.Machine, *host.Workload, DaemonClusters) (Layout, error)
		files []string
		want  string
	}{
		{Find, []string{etcdUnit, unitWith("--auto-tls --peer-auto-tls")}, ""},
		{
			Find,
			[]string{etcdUnit, unitWith("--cert-file /p/s --key-file /p/k --trusted-ca-file /p/a " +
				"--peer-cert-file /p/link --peer-key-file /p/k " +
				"--peer-trusted-ca-file /p/b"), "/p/link", "-> s"},
			"[server peer]/p/s /p/a /p/b",
		},
		{Find, []string{
			etcdUnit, server, "/d/node1", "x", "/d/k", "x",
			daemonUnit, "[Service]\nLoadCredential=etcd-cert:/x\nLoadCredential=etcd-key:/d/k\n",
			daemonUnit + ".d/a.conf", "[Service]\nLoadCredential=etcd-cert:/d/%H\n",
		}, "[server]/p/s [stewardd]/d/node1 /p/ca"},
		{Find, []string{
			etcdUnit, unitWith("--cert-file /etc/ssl/certs/etcd.pem --key-file /etc/ssl/certs/etcd-key.pem"),
			"/etc/ssl/certs/etcd-client.pem", "x",
		}, "[server]/etc/ssl/certs/etcd.pem [admin]/etc/ssl/certs/etcd-client.pem"},
		{Propose, []string{
			etcdUnit, unitWith("") + "EnvironmentFile=/etc/etcd.env\n", "/etc/etcd.env", "A=b\n",
		}, "[server peer]/etc/ssl/etcd/ssl/member-node1.pem [admin]/etc/ssl/etcd/ssl/admin-node1.pem " +
			"/etc/ssl/etcd/ssl/ca.pem"},
		{Propose, []string{
			apiPod, podWith("kube-apiserver", "/x", "--v=1"), "/etc/kubernetes/pki/kube-apiserver/.keep", "",
		}, "[apiserver]/etc/kubernetes/pki/kube-apiserver/etcd-client.crt " +
			"/etc/kubernetes/pki/kube-apiserver/etcd-ca.crt"},
	} {
		m := machineWith(t, c.files...)
		if got := describe(must(c.find(m, etcdOf(m), noDaemon))); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

func TestProposalIsStable(t *testing.T) {
	for file, text := range map[string]func(string) string{
		etcdUnit: unitWith,
		etcdPod:  func(flags string) string { return podWith("etcd", "/etc", "--name=m1 "+flags) },
	} {
		m := machineWith(t, file, text(""))
		want, flags := must(Propose(m, etcdOf(m), noDaemon)), ""
		admin, _ := want.Of(Admin)
		for role, prefix := range map[Role]string{Server: " --", Peer: " --peer-"} {
			p, _ := want.Of(role)
			flags += prefix + "cert-file=" + p.Cert + prefix + "key-file=" + p.Key
			flags += prefix + "trusted-ca-file=" + p.CA
			m = machineWith(t, file, text(flags), admin.Cert, "x")
			if got := must(Propose(m, etcdOf(m), noDaemon)); !reflect.DeepEqual(got, want) {
				t.Errorf("with %s:\ngot  %v\nwant %v", flags, got, want)
			}
		}
		if got := must(Find(m, etcdOf(m), noDaemon)); !reflect.DeepEqual(got, want) {
			t.Errorf("found %v\nwant  %v", got, want)
		}
	}
}

func TestFirstRequestObeysSettings(t *testing.T) {
	m := machineWith(t, etcdUnit, unitWith("--peer-cert-allowed-cn peers,others "+
		"--client-cert-allowed-hostname clients.test --cipher-suites TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 "+
		"--listen-client-urls http://0.0.0.0:2379,http://[fd00::1]:2379"))
	e := etcdOf(m)
	hosts, l := Hosts(m, e, []string{"http://127.0.0.9:2380"}), must(Propose(m, e, noDaemon))
	if want := []string{"127.0.0.1", "::1", "fd00::1", "localhost", "node1"}; !slices.Equal(hosts, want) {
		t.Errorf("hosts %v, want %v", hosts, want)
	}
	for role, want := range map[Role]string{
		Peer: "peers[localhost node1]", Admin: "kube-etcd-healthcheck-client[clients.test]",
	} {
		p, _ := l.Of(role)
		csr := must(Request(m, e, p, hosts, "a"))
		got := fmt.Sprint(csr.Subject.CommonName, csr.DNSNames)
		if got != want || csr.PublicKeyAlgorithm != x509.RSA {
			t.Errorf("%s: %s with %v, want %s with RSA", role, got, csr.PublicKeyAlgorithm, want)
		}
	}
}

func TestSingleFileMountIsRefused(t *testing.T) {
	m := machineWith(t, etcdPod, podWith("etcd", "/p/both", "--cert-file=/p/both --key-file=/p/both"))
	_, err := Request(m, etcdOf(m), must(Find(m, etcdOf(m), noDaemon)).Pairs[0], nil, "a")
	refused(t, err, "mounts the single file /p/both")
}

// noDaemon returns the daemon's clusters on a machine without steward.yaml.
func noDaemon(*host.Machine) []host.DaemonCluster { return []host.DaemonCluster{{Name: "main"}} }
