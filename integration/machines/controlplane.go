package machines

import (
	"fmt"
	"net"
	"strings"
	"time"

	"etcd-steward/integration/lab"
)

// AdminToken is the bearer token of an administrator of the control plane that RunControlPlane starts.
const AdminToken = "lab-administrator"

// RunControlPlane runs a real API server, controller manager and scheduler on every member's machine, as
// static pods with kubeadm's file names, and leaves an admin.conf there. The cluster's CA signs the API
// servers' certificates. It does not wait.
func (c *Cluster) RunControlPlane(t lab.T) {
	t.Helper()
	const dir, pki = "/etc/kubernetes/", "/etc/kubernetes/pki/"
	until := time.Now().Add(lab.Valid)
	accounts := c.CA.Issue(t, "accounts", until).Key
	for _, m := range c.Members {
		server := c.CA.IssueFor(t, "apiserver-"+m.Name, until, m.IP, "kubernetes.default.svc")
		for name, from := range map[string]string{
			"ca.crt": c.CA.File, "sa.key": accounts,
			"apiserver.crt": server.Cert, "apiserver.key": server.Key,
		} {
			m.WriteFile(t, pki+name, readHost(t, from), 0o600, "")
		}
		m.WriteFile(t, pki+"tokens.csv", AdminToken+",admin,admin,system:masters\n", 0o600, "")
		for _, name := range []string{"admin.conf", "controller-manager.conf", "scheduler.conf"} {
			m.WriteFile(t, dir+name, fmt.Sprintf(adminKubeconfig, m.APIServerURL(), pki+"ca.crt"), 0o600, "")
		}
		controller := "--secure-port=0 --leader-elect-renew-deadline=14s --kubeconfig=" + dir
		for program, flags := range map[string]string{
			"kube-apiserver": fmt.Sprintf(apiServerFlags, m.IP, m.Endpoint, m.Files.CA, m.Files.Client.Cert,
				m.Files.Client.Key, pki),
			"kube-controller-manager": controller + "controller-manager.conf --root-ca-file=" + pki +
				"ca.crt --service-account-private-key-file=" + pki + "sa.key",
			"kube-scheduler": controller + "scheduler.conf",
		} {
			m.Install(t, lab.KubeTool(t, program), "/usr/local/bin/"+program)
			m.WriteFile(t, dir+"manifests/"+program+".yaml",
				componentPod(program, strings.Fields(flags), []string{"/etc/kubernetes"}), 0o600, "")
		}
	}
}

// RunWorker makes a machine a node of the first member's API server, with a real kubelet that opens its
// read-only port. Only pods on the host's network can run.
func (c *Cluster) RunWorker(t lab.T, m *Machine) {
	t.Helper()
	const ca, config = "/etc/kubernetes/pki/ca.crt", "/var/lib/kubelet/config.yaml"
	m.WriteFile(t, "/etc/cni/net.d/loopback.conf", loopbackNetwork, 0o644, "")
	Kubelet{Real: true, Unsynced: true}.Install(t, m)
	m.WriteFile(t, ca, readHost(t, c.CA.File), 0o644, "")
	m.WriteFile(t, "/etc/kubernetes/kubelet.conf",
		fmt.Sprintf(adminKubeconfig, c.Members[0].APIServerURL(), ca), 0o600, "")
	m.WriteFile(t, config, m.ReadFile(t, config)+"readOnlyPort: 10255\n", 0o644, "")
	m.Systemctl(t, "restart", "kubelet")
}

// APIServerURL returns the URL of an API server on the machine.
func (m *Member) APIServerURL() string { return "https://" + net.JoinHostPort(m.IP, "6443") }

const apiServerFlags = `--advertise-address=%s --authorization-mode=Node,RBAC --secure-port=6443
--etcd-servers=%s --etcd-cafile=%s --etcd-certfile=%s --etcd-keyfile=%s
--etcd-healthcheck-timeout=15s --etcd-readycheck-timeout=15s
--tls-cert-file=%[6]sapiserver.crt --tls-private-key-file=%[6]sapiserver.key --token-auth-file=%[6]stokens.csv
--service-account-key-file=%[6]ssa.key --service-account-signing-key-file=%[6]ssa.key
--service-account-issuer=https://kubernetes.default.svc --service-cluster-ip-range=10.96.0.0/16
--kubelet-preferred-address-types=InternalIP`

const adminKubeconfig = `apiVersion: v1
kind: Config
current-context: lab
contexts: [{name: lab, context: {cluster: lab, user: lab}}]
clusters: [{name: lab, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: lab, user: {token: ` + AdminToken + `}}]
`
