package machines

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"etcd-steward/integration/lab"
)

// APIServerOptions say how StartAPIServer runs an API server.
type APIServerOptions struct {
	// Unit makes it a unit, with kubespray's names for etcd's client files. Otherwise it is a static pod with
	// kubeadm's, and the machine gets a kubelet if it has none.
	Unit bool
	// AllMembers puts every member into --etcd-servers. Otherwise the machine's own is used, on loopback.
	AllMembers bool
	Flags      []string // further ones
}

// An APIServer is a real kube-apiserver with a CA and keys of its own.
type APIServer struct {
	*Machine
	File   string   // its unit or manifest
	Etcd   lab.Pair // its client files for etcd, if the cluster has TLS
	client *http.Client
}

// apiKeys is not above etcd's files, so that a pod without TLS to etcd does not mount those.
const apiKeys = "/etc/kubernetes/apiserver"

// StartAPIServer starts an API server for a cluster with or without TLS, on any machine. It does not wait.
func (c *Cluster) StartAPIServer(t lab.T, m *Machine, o APIServerOptions) *APIServer {
	t.Helper()
	a := &APIServer{Machine: m}
	servers := c.Endpoints()
	if !o.AllMembers {
		servers = []string{strings.Replace(c.Member(m.Name).Endpoint, m.IP, "127.0.0.1", 1)}
	}
	flags, dirs := append(a.installKeys(t), "--etcd-servers="+strings.Join(servers, ",")), []string{apiKeys}
	if c.CA != nil {
		flags = append(flags, a.installEtcdFiles(t, c, o.Unit)...)
		dirs = append(dirs, filepath.Dir(a.Etcd.Cert))
	}
	flags = append(flags, o.Flags...)
	if !o.Unit && !m.Exists(t, "/usr/bin/kubelet") {
		c.Opts.Kubelet.Install(t, m)
	}
	if program := lab.KubeTool(t, "kube-apiserver"); c.Opts.Kubelet.Real && !o.Unit {
		m.importImage(t, apiServerImage, program, "kube-apiserver")
	} else {
		m.Install(t, program, "/usr/local/bin/kube-apiserver")
	}
	if !o.Unit {
		a.File = "/etc/kubernetes/manifests/kube-apiserver.yaml"
		m.WriteFile(t, a.File, componentPod("kube-apiserver", flags, dirs), 0o600, "")
		return a
	}
	a.File = "/etc/systemd/system/kube-apiserver.service"
	m.WriteFile(t, a.File, "[Service]\nExecStart=/usr/local/bin/kube-apiserver "+
		strings.Join(flags, " \\\n  ")+
		"\nRestart=always\nTimeoutStopSec=10\n\n[Install]\nWantedBy=multi-user.target\n", 0o644, "")
	m.Script(t, "systemctl daemon-reload; systemctl enable -q --now kube-apiserver")
	return a
}

// installKeys writes the server's own keys, and returns all flags that do not concern etcd.
func (a *APIServer) installKeys(t lab.T) []string {
	t.Helper()
	ca, until := lab.NewCA(t), time.Now().Add(lab.Valid)
	server, client := ca.IssueFor(t, "apiserver", until, a.IP), ca.Issue(t, "client", until)
	accounts := ca.Issue(t, "accounts", until).Key
	a.client = &http.Client{Timeout: lab.Busy(30 * time.Second), Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: lab.ClientTLS(t, ca, client),
	}}
	flags := []string{
		"--advertise-address=" + a.IP, "--authorization-mode=AlwaysAllow", "--anonymous-auth=false",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.96.0.0/16",
	}
	for _, f := range [][3]string{
		{"client-ca-file", "ca.crt", ca.File},
		{"tls-cert-file", "apiserver.crt", server.Cert},
		{"tls-private-key-file", "apiserver.key", server.Key},
		{"kubelet-client-certificate", "kubelet-client.crt", client.Cert},
		{"kubelet-client-key", "kubelet-client.key", client.Key},
		{"service-account-key-file", "sa.key", accounts},
		{"service-account-signing-key-file", "sa.key", accounts},
	} {
		a.WriteFile(t, apiKeys+"/"+f[1], readHost(t, f[2]), 0o600, "")
		flags = append(flags, "--"+f[0]+"="+apiKeys+"/"+f[1])
	}
	return flags
}

// installEtcdFiles writes the server's client files for etcd, and returns their flags.
func (a *APIServer) installEtcdFiles(t lab.T, c *Cluster, kubespray bool) []string {
	t.Helper()
	ca, name := kubeadmFiles("").CA, "/etc/kubernetes/pki/apiserver-etcd-client"
	a.Etcd = lab.Pair{Cert: name + ".crt", Key: name + ".key"}
	if kubespray {
		ca, name = kubesprayFiles("").CA, "/etc/ssl/etcd/ssl/node-"+a.Name
		a.Etcd = lab.Pair{Cert: name + ".pem", Key: name + "-key.pem"}
	}
	pair := c.CA.IssueFor(t, "kube-apiserver-etcd-client", time.Now().Add(lab.Valid))
	for path, from := range map[string]string{ca: c.CA.File, a.Etcd.Cert: pair.Cert, a.Etcd.Key: pair.Key} {
		if !a.Exists(t, path) {
			a.WriteFile(t, path, readHost(t, from), 0o600, "")
		}
	}
	return []string{"--etcd-cafile=" + ca, "--etcd-certfile=" + a.Etcd.Cert, "--etcd-keyfile=" + a.Etcd.Key}
}

// componentPod returns the manifest of a part of the control plane. Only kube-apiserver has an image.
func componentPod(program string, flags, dirs []string) string {
	var mounts, volumes strings.Builder
	for i, dir := range dirs {
		fmt.Fprintf(&mounts, "    - mountPath: %s\n      name: certs-%d\n      readOnly: true\n", dir, i)
		fmt.Fprintf(&volumes, "  - hostPath:\n      path: %s\n    name: certs-%d\n", dir, i)
	}
	return `apiVersion: v1
kind: Pod
metadata:
  name: ` + program + `
  namespace: kube-system
spec:
  containers:
  - command:
    - ` + program + `
    - ` + strings.Join(flags, "\n    - ") + `
    image: ` + strings.Replace(apiServerImage, "kube-apiserver", program, 1) + `
    name: ` + program + `
    resources:
      requests:
        cpu: 250m
    volumeMounts:
` + mounts.String() + `  hostNetwork: true
  volumes:
` + volumes.String()
}

// Ready returns nil if the server is ready. The error names the checks that fail.
func (a *APIServer) Ready() error {
	res, err := a.client.Get("https://" + net.JoinHostPort(a.IP, "6443") + "/readyz")
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	page, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s", res.Status, regexp.MustCompile(`\[-\]\S+`).FindAll(page, -1))
	}
	return err
}

// WaitReady waits until the server is ready.
func (a *APIServer) WaitReady(t lab.T) {
	t.Helper()
	lab.Eventually(t, 2*time.Minute, "the API server on "+a.Name+" is ready", a.Ready)
}
