// Package controlplane runs a real Kubernetes control plane as processes: etcd, API servers, the controller
// manager, the scheduler, and kwok in place of kubelets.
//
// It promises that several planes run side by side, also in several processes, that each ends with the test
// that started it, and that no traffic leaves the machine. It needs root, because API servers refuse to
// advertise loopback addresses.
package controlplane

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"path"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

// Patience bounds every wait. It finds what hangs on an overloaded machine, and measures nothing.
const Patience = 4 * time.Minute

// Options describe a plane. The zero value has one API server, both controllers and two nodes.
type Options struct {
	APIServers int      // 0 means 1
	Nodes      int      // named node-0, node-1, ...; 0 means 2
	APIOnly    bool     // no controller manager, scheduler or nodes
	Prefix     string   // --etcd-prefix; "" means "/registry"
	Encryption string   // the text of an EncryptionConfiguration
	APIFlags   []string // appended for every API server
}

// A Plane is a running control plane. Its Client is an administrator's, of the first API server.
type Plane struct {
	*Client
	Options        Options // with the defaults filled in
	Etcd           *lab.Cluster
	KV             *clientv3.Client // of Etcd
	CA             *lab.CA          // signs the API servers' certificate, and is trusted for clients
	Kubeconfig     string           // the path of an administrator's
	EncryptionFile string           // the path of the EncryptionConfiguration, if there is one

	APIServers                   []*APIServer
	ControllerManager, Scheduler *Controller // nil with APIOnly
	Kubelets                     *Kubelets   // nil with APIOnly

	owner      lab.T // processes outlive the subtest that restarts them
	dir, token string
	subnet     subnet
	serving    lab.Pair

	ServiceAccountKey string // the path of the key that signs tokens
}

// Start starts a plane and waits until it can run pods in the namespace default.
func Start(t lab.T, o Options) *Plane {
	t.Helper()
	o.APIServers, o.Nodes, o.Prefix = max(o.APIServers, 1), cmp.Or(o.Nodes, 2), cmp.Or(o.Prefix, "/registry")
	p := &Plane{Options: o, owner: t, dir: t.TempDir(), token: rand.Text()}
	lab.KubeTool(t, "kube-apiserver")
	p.subnet, p.CA = claimSubnet(t), lab.NewCA(t)
	p.Etcd = lab.StartEtcd(t, lab.EtcdOptions{
		UnsafeNoFsync: true, GOGC: "400", ExtraArgs: []string{"--watch-progress-notify-interval=5s"},
	})
	p.KV = p.Etcd.Client(t)
	p.writeFile(t, "tokens.csv", p.token+",admin,admin,system:masters\n")
	p.SetEncryption(t, o.Encryption)
	p.ReplaceServiceAccountKey(t)
	_, port, _ := net.SplitHostPort(lab.FreeAddr(t))
	names := []string{"kubernetes", "kubernetes.default", "kubernetes.default.svc", "10.96.0.1"}
	for i := range o.APIServers {
		names = append(names, p.subnet.master(i))
		p.APIServers = append(p.APIServers, p.newAPIServer(t, i, port))
	}
	p.serving = p.CA.IssueFor(t, "kube-apiserver", time.Now().Add(lab.Valid), names...)
	p.Client = p.APIServers[0].Client
	p.Kubeconfig = p.TokenKubeconfig(t, p.token)
	if !o.APIOnly {
		p.ControllerManager = p.newController(t, "kube-controller-manager")
		p.Scheduler = p.newController(t, "kube-scheduler")
		p.Kubelets = p.newKubelets(t)
	}
	p.StartAPIServers(t)
	if !o.APIOnly {
		p.Kubelets.register(t)
		p.StartControllers(t)
		p.awaitSchedulable(t)
	}
	return p
}

func (p *Plane) awaitSchedulable(t lab.T) {
	t.Helper()
	p.Await(t, "/api/v1/namespaces/default/serviceaccounts/default", nil)
	for _, node := range p.Kubelets.Nodes {
		p.AwaitField(t, "/api/v1/nodes/"+node, "spec.taints", "")
	}
}

// StartAPIServers starts the API servers that do not run, and waits until all are ready.
func (p *Plane) StartAPIServers(t lab.T) {
	t.Helper()
	for _, s := range p.APIServers {
		s.Launch(t)
	}
	for _, s := range p.APIServers {
		s.WaitReady(t)
	}
}

// StartControllers starts the controller manager, the scheduler and all kubelets. It does not wait for them.
func (p *Plane) StartControllers(t lab.T) {
	t.Helper()
	if !p.Options.APIOnly {
		p.ControllerManager.Start(t)
		p.Scheduler.Start(t)
		p.Kubelets.Start(t)
	}
}

// KillControllers kills the controller manager, the scheduler and all kubelets.
func (p *Plane) KillControllers() {
	if !p.Options.APIOnly {
		p.ControllerManager.Kill()
		p.Scheduler.Kill()
		p.Kubelets.Kill()
	}
}

// KillAPIServers kills all API servers.
func (p *Plane) KillAPIServers() {
	for _, s := range p.APIServers {
		s.Kill()
	}
}

// StartEtcd starts etcd again after Etcd.Kill(0), and waits until it answers.
func (p *Plane) StartEtcd(t lab.T) {
	t.Helper()
	p.Etcd.Restart(p.owner, 0)
	proc := p.Etcd.Members[0].Proc
	p.owner.Cleanup(proc.Kill) // a graceful stop would wait for the API servers' watches
	p.Etcd.WaitHealthy(t)
	p.KV.ActiveConnection().ResetConnectBackoff()
}

// Key returns the key in etcd of a path below the prefix, such as "secrets/shop/password".
func (p *Plane) Key(below string) string { return path.Join("/", p.Options.Prefix, below) }

// Revision returns etcd's revision.
func (p *Plane) Revision(t lab.T) int64 {
	t.Helper()
	res, err := p.KV.Get(t.Context(), "revision")
	check(t, "read etcd's revision", err)
	return res.Header.Revision
}

// SetEncryption sets the EncryptionConfiguration of API servers that start from now on; "" means none.
func (p *Plane) SetEncryption(t lab.T, text string) {
	t.Helper()
	if p.EncryptionFile = ""; text != "" {
		p.EncryptionFile = p.writeFile(t, "encryption.yaml", text)
	}
}

// ReplaceServiceAccountKey makes a new key for the components that start from now on.
func (p *Plane) ReplaceServiceAccountKey(t lab.T) (undo func()) {
	t.Helper()
	old := p.ServiceAccountKey
	p.ServiceAccountKey = p.CA.Issue(t, "sa-"+rand.Text(), time.Now().Add(lab.Valid)).Key
	return func() { p.ServiceAccountKey = old }
}

// TokenKubeconfig returns the path of a new kubeconfig with a bearer token.
func (p *Plane) TokenKubeconfig(t lab.T, token string) string {
	t.Helper()
	return p.writeFile(t, "kubeconfig-"+rand.Text(), fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: lab
contexts: [{name: lab, context: {cluster: lab, user: lab}}]
clusters: [{name: lab, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: lab, user: {token: %q}}]
`, p.URL, p.CA.File, token))
}

// ServiceAccountKubeconfig returns the path of a kubeconfig of a service account, which must exist.
func (p *Plane) ServiceAccountKubeconfig(t lab.T, namespace, name string) string {
	t.Helper()
	reply := p.Create(t, "/api/v1/namespaces/"+namespace+"/serviceaccounts/"+name+"/token",
		"{apiVersion: authentication.k8s.io/v1, kind: TokenRequest, spec: {expirationSeconds: 86400}}")
	return p.TokenKubeconfig(t, Field(reply, "status.token"))
}

func (p *Plane) writeFile(t lab.T, name, text string) string {
	t.Helper()
	file := filepath.Join(p.dir, name)
	check(t, "write "+name, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func check(t lab.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}
