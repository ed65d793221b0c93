package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
)

// kubeVerify restores a real control plane, and verifies it once its API server has been ready for 90 s.
func (b *bench) kubeVerify() {
	p, dir := controlplane.Start(b, controlplane.Options{Nodes: 20}), b.TempDir()
	b.fillPlane(p)
	config := filepath.Join(dir, "steward.yaml")
	err := os.WriteFile(config, fmt.Appendf(nil, `store: %q
encryption: {none: true}
trust: {key_file: "%[2]s/signing-key"}
clusters: [{name: main, endpoints: [%[3]q], snapshot: {spool: "%[2]s/spool"}}]
`, b.TempDir(), dir, p.Etcd.Endpoint(0)), 0o600)
	if err != nil {
		b.Fatalf("write %s: %v", config, err)
	}
	steward := func(args ...string) float64 {
		cmd := exec.CommandContext(b.Context(), filepath.Join(lab.Root(), "bin", "steward"), args...)
		cmd.Env = append(os.Environ(), "STEWARD_CONFIG="+config, "KUBECONFIG="+p.Kubeconfig)
		seconds, _ := b.took(cmd)
		return seconds
	}
	stop := func() {
		p.KillControllers()
		p.KillAPIServers()
		p.Etcd.Kill(0)
	}
	steward("backup", "create")
	stop()
	m := p.Etcd.Members[0]
	if err := os.RemoveAll(m.DataDir); err != nil {
		b.Fatalf("remove the old data: %v", err)
	}
	steward("restore", "data-dir", "--yes", "--data-dir", m.DataDir, "--name", m.Name,
		"--initial-cluster", m.Name+"="+m.PeerURL, "--initial-advertise-peer-urls", m.PeerURL)
	p.StartEtcd(b)
	defer stop()
	p.StartAPIServers(b)
	p.StartControllers(b)
	time.Sleep(90 * time.Second)
	var seconds []float64
	for range b.rounds {
		seconds = append(seconds, steward("kube", "verify", "--wait", "2m"))
	}
	b.limit("`kube verify` of a converged cluster: 10,000 objects, 2,000 of them pods", 15, "s", seconds)
}

// fillPlane creates 200 applications of 50 objects: a Deployment, its ReplicaSet, 10 pods, 19 ConfigMaps and
// 19 Secrets.
func (b *bench) fillPlane(p *controlplane.Plane) {
	const applications, deployments = 200, "/apis/apps/v1/namespaces/default/deployments"
	for i := range applications {
		p.Create(b, deployments, fmt.Sprintf(`metadata: {name: app-%[1]d}
spec:
  replicas: 10
  selector: {matchLabels: {app: app-%[1]d}}
  template: {metadata: {labels: {app: app-%[1]d}}, spec: {containers: [{name: app, image: app}]}}`, i))
		for j := range 19 {
			body := fmt.Sprintf("metadata: {name: app-%d-%d}\ndata: {a: %s}", i, j, strings.Repeat("x", 1024))
			p.Create(b, "/api/v1/namespaces/default/configmaps", body)
			p.Create(b, "/api/v1/namespaces/default/secrets", body)
		}
	}
	for i := range applications {
		p.AwaitField(b, fmt.Sprint(deployments, "/app-", i), "status.availableReplicas", 10)
	}
}
