package members

import (
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/wait"
)

// TestBackOff plays a kubelet that starts a crashed API server only once its manifest has changed.
func TestBackOff(t *testing.T) {
	var started atomic.Bool
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !started.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	const manifest = "etc/kubernetes/manifests/kube-apiserver.yaml"
	args := []string{"kube-apiserver", "--secure-port=" + port, "--tls-cert-file=/pki/apiserver.crt"}
	pod := fmt.Sprintf(`metadata:
  name: kube-apiserver
spec:
  containers:
  - command: [%s]
    volumeMounts: [{name: pki, mountPath: /pki}]
  volumes: [{name: pki, hostPath: {path: /pki}}]
`, strings.Join(args, ", "))
	root := t.TempDir()
	fixture.Put(t, root, manifest, pod)
	fixture.Put(t, root, "proc/self/.keep", "")
	fixture.Put(t, root, "pki/apiserver.crt",
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	fixture.Put(t, root, "next/cmdline", strings.Join(args, "\x00")+"\x00")
	m := host.Detect(root)
	go func() {
		_, _ = wait.Until(t.Context(), 10*time.Millisecond, time.Minute, func() (bool, error) {
			text, err := os.ReadFile(filepath.Join(root, manifest))
			if err != nil || string(text) == pod {
				return false, err
			}
			started.Store(true)
			return true, os.Rename(filepath.Join(root, "next"), filepath.Join(root, "proc/9"))
		})
	}()
	await := func() error {
		return awaitAPIServer(t.Context(), &control.Control{Machine: m}, m.Part("kube-apiserver")[0], t.Logf,
			5*time.Second)
	}
	if err := await(); err != nil {
		t.Fatalf("in the back-off: %v", err)
	}
	started.Store(false)
	before, _ := os.ReadFile(filepath.Join(root, manifest))
	if err := await(); err == nil || !strings.Contains(err.Error(), "503") {
		t.Errorf("while it runs, and is not ready: %v", err)
	}
	if after, _ := os.ReadFile(filepath.Join(root, manifest)); string(after) != string(before) {
		t.Error("an API server that runs was restarted")
	}
}
