package machines

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"etcd-steward/integration/lab"
)

// RunAPIServer runs a real kube-apiserver as a static pod on a member's machine, as kubeadm does.
func (c *Cluster) RunAPIServer(t lab.T, m *Member) {
	t.Helper()
	if c.Opts.Kubelet.Real {
		m.importImage(t, apiServerImage, lab.KubeTool(t, "kube-apiserver"), "kube-apiserver")
	} else {
		m.Install(t, lab.KubeTool(t, "kube-apiserver"), "/usr/local/bin/kube-apiserver")
	}
	dir := filepath.Dir(m.Files.CA)
	m.WriteFile(t, filepath.Join(filepath.Dir(m.Files.Manifest), "kube-apiserver.yaml"), fmt.Sprintf(`apiVersion: v1
kind: Pod
metadata: {name: kube-apiserver, namespace: kube-system}
spec:
  hostNetwork: true
  containers:
  - name: kube-apiserver
    image: `+apiServerImage+`
    command:
    - kube-apiserver
    - --advertise-address=%[1]s
    - --authorization-mode=Node,RBAC
    - --etcd-servers=%[2]s
    - --etcd-cafile=%[3]s
    - --etcd-certfile=%[4]s
    - --etcd-keyfile=%[5]s
    - --secure-port=6443
    - --service-account-issuer=https://kubernetes.default.svc
    - --service-account-key-file=%[7]s
    - --service-account-signing-key-file=%[7]s
    - --service-cluster-ip-range=10.96.0.0/16
    - --tls-cert-file=%[6]s
    - --tls-private-key-file=%[7]s
    volumeMounts:
    - {mountPath: %[8]s, name: certs}
  volumes:
  - {name: certs, hostPath: {path: %[8]s, type: DirectoryOrCreate}}
`, m.IP, m.Endpoint, m.Files.CA, m.Files.Client.Cert, m.Files.Client.Key, m.Files.Server.Cert,
		m.Files.Server.Key, dir), 0o600, "")
}

// WaitAPIServer waits until the API server on a machine is ready.
func (c *Cluster) WaitAPIServer(t lab.T, m *Member) {
	t.Helper()
	client := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: lab.ClientTLS(t, c.CA, c.Pair),
	}}
	url := m.APIServerURL() + "/readyz"
	lab.Eventually(t, 2*time.Minute, "the API server on "+m.Name+" is ready", func() error {
		res, err := client.Get(url)
		if err != nil {
			return err
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return errors.New(res.Status)
		}
		return nil
	})
}
