package controlplane

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"

	"etcd-steward/integration/lab"
)

// An APIServer is one kube-apiserver, with an administrator's Client of it. The other components use the
// plane's first one.
type APIServer struct {
	*service
	*Client
	Host, IP, Port string // the host name is master-0, master-1, ...

	plane *Plane
}

func (p *Plane) newAPIServer(t lab.T, i int, port string) *APIServer {
	t.Helper()
	s := &APIServer{Host: fmt.Sprint("master-", i), IP: p.subnet.master(i), Port: port, plane: p}
	s.service = p.newService(t, fmt.Sprint("kube-apiserver-", i))
	s.Client = NewClient(t, "https://"+net.JoinHostPort(s.IP, port), p.CA, p.token)
	return s
}

// Launch starts the server unless it runs. It does not wait.
func (s *APIServer) Launch(t lab.T) {
	t.Helper()
	p := s.plane
	s.supervise(t, s.Host, lab.KubeTool(t, "kube-apiserver"), append([]string{
		"--etcd-servers=" + p.Etcd.Endpoint(0), "--etcd-prefix=" + p.Options.Prefix,
		"--etcd-healthcheck-timeout=15s", "--etcd-readycheck-timeout=15s",
		"--advertise-address=" + s.IP, "--bind-address=" + s.IP, "--secure-port=" + s.Port,
		"--tls-cert-file=" + p.serving.Cert, "--tls-private-key-file=" + p.serving.Key,
		"--client-ca-file=" + p.CA.File, "--token-auth-file=" + filepath.Join(p.dir, "tokens.csv"),
		"--authorization-mode=Node,RBAC", "--encryption-provider-config=" + p.EncryptionFile,
		"--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file=" + p.ServiceAccountKey,
		"--service-account-signing-key-file=" + p.ServiceAccountKey,
		"--service-cluster-ip-range=10.96.0.0/16",
		// Only the addresses of pods and nodes are this machine's: dial no cluster IP and no host name.
		"--enable-aggregator-routing", "--kubelet-preferred-address-types=InternalIP",
	}, p.Options.APIFlags...)...)
}

// Start starts the server unless it runs, and waits until it is ready.
func (s *APIServer) Start(t lab.T) {
	t.Helper()
	s.Launch(t)
	s.WaitReady(t)
}

// WaitReady waits until /readyz succeeds.
func (s *APIServer) WaitReady(t lab.T) {
	t.Helper()
	s.awaitPath(t, "/readyz")
}

// WaitListening waits until the server answers. One that lacks an encryption key never gets ready.
func (s *APIServer) WaitListening(t lab.T) {
	t.Helper()
	s.awaitPath(t, "/livez/ping")
}

func (s *APIServer) awaitPath(t lab.T, path string) {
	t.Helper()
	Eventually(t, path+" of "+s.name, func() error {
		_, err := s.send(t.Context(), http.MethodGet, path, "", nil)
		return err
	})
}

// A Controller is the controller manager or the scheduler.
type Controller struct {
	*service
	plane *Plane
}

func (p *Plane) newController(t lab.T, name string) *Controller {
	return &Controller{service: p.newService(t, name), plane: p}
}

// Start is Launch after removing the predecessor's lease, so that the component leads at once.
func (c *Controller) Start(t lab.T) {
	t.Helper()
	if !c.Running() {
		c.RemoveLease(t)
		c.Launch(t)
	}
}

// RemoveLease removes the component's leader lease from etcd, as `steward restore run` does.
func (c *Controller) RemoveLease(t lab.T) {
	t.Helper()
	_, err := c.plane.KV.Delete(t.Context(), c.plane.Key("leases/kube-system/"+c.name))
	check(t, "remove the lease of "+c.name, err)
}

// Launch starts the component unless it runs, and does not wait. A predecessor's lease delays it by 15 s.
func (c *Controller) Launch(t lab.T) {
	t.Helper()
	p := c.plane
	args := []string{
		"--kubeconfig=" + p.Kubeconfig, "--secure-port=0", "--leader-elect-renew-deadline=14s",
		"--kube-api-qps=500", "--kube-api-burst=500",
	}
	if c == p.ControllerManager {
		args = append(args, "--root-ca-file="+p.CA.File, "--flex-volume-plugin-dir="+p.dir+"/volume-plugins",
			"--service-account-private-key-file="+p.ServiceAccountKey, "--pvclaimbinder-sync-period=2s")
	} else {
		// The scheduler can retry a pod before its cache shows that the claim is bound (Kubernetes issue
		// 73216). No further event follows, and the next try would come after five minutes: beyond Patience.
		args = append(args, "--pod-max-in-unschedulable-pods-duration=10s")
	}
	c.supervise(t, p.APIServers[0].Host, lab.KubeTool(t, c.name), args...)
}
