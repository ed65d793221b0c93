package controlplane

import (
	"context"
	_ "embed"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/integration/lab"
)

//go:embed stages.yaml
var stages string

// Kubelets stands in for the kubelets of all nodes. kwok writes the statuses: pods get ready at once, and
// those of Jobs succeed. It leaves the status of a pod with the label "lab/manual" to the test, and does not
// complete one with the label "lab/endless".
//
// The leases are renewed here, every 10 s. Unlike a kubelet, a restarted kwok would wait for them to expire.
type Kubelets struct {
	Nodes []string

	plane     *Plane
	kwok      *service
	alive     []string
	stopBeats func()
}

func (p *Plane) newKubelets(t lab.T) *Kubelets {
	k := &Kubelets{plane: p, kwok: p.newService(t, "kwok"), stopBeats: func() {}}
	for i := range p.Options.Nodes {
		k.Nodes = append(k.Nodes, fmt.Sprint("node-", i))
	}
	t.Cleanup(k.Kill)
	return k
}

// IP returns a node's address. A test can listen on it.
func (k *Kubelets) IP(node string) string { return k.plane.subnet.node(slices.Index(k.Nodes, node)) }

func (k *Kubelets) register(t lab.T) {
	t.Helper()
	for _, node := range k.Nodes {
		k.plane.Create(t, "/api/v1/nodes", fmt.Sprintf(`apiVersion: v1
kind: Node
metadata: {name: %[1]s, labels: {kubernetes.io/hostname: %[1]s, kubernetes.io/os: linux}}
status:
  addresses: [{type: InternalIP, address: %[2]s}, {type: Hostname, address: %[1]s}]
  daemonEndpoints: {kubeletEndpoint: {Port: 10250}}
  capacity: {cpu: 1k, memory: 1Ti, pods: 100k}
  nodeInfo: {kubeletVersion: v%[3]s.0, machineID: id-%[1]s, systemUUID: uuid-%[1]s, bootID: boot-%[1]s}
`, node, k.IP(node), lab.KubernetesVersion()))
	}
}

// Start runs the kubelets of all nodes except the named ones, which are stopped if they run.
func (k *Kubelets) Start(t lab.T, except ...string) {
	t.Helper()
	alive := slices.DeleteFunc(slices.Clone(k.Nodes), func(n string) bool {
		return slices.Contains(except, n)
	})
	if slices.Equal(alive, k.alive) {
		return
	}
	if k.Kill(); len(alive) == 0 {
		return
	}
	p := k.plane
	k.alive = alive
	k.kwok.supervise(t, "kwok", lab.Tool(t, "kwok"), "--kubeconfig="+p.Kubeconfig,
		"--config="+p.writeFile(t, "stages.yaml", stages), "--cidr="+p.subnet.pods(),
		"--node-lease-duration-seconds=0",
		"--manage-nodes-with-label-selector=kubernetes.io/hostname in ("+strings.Join(alive, ",")+")")
	k.stopBeats = repeat(10*time.Second, func(ctx context.Context) {
		for _, node := range alive {
			k.renewLease(ctx, node)
		}
	})
}

// Kill stops the kubelets of all nodes.
func (k *Kubelets) Kill() {
	k.stopBeats()
	k.kwok.Kill()
	k.alive = nil
}

// renewLease ignores failures: as a kubelet does, it tries again next time.
func (k *Kubelets) renewLease(ctx context.Context, name string) {
	node, err := k.plane.Do(ctx, http.MethodGet, "/api/v1/nodes/"+name, "")
	if err != nil {
		return
	}
	const leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/"
	_, _ = k.plane.send(ctx, http.MethodPatch, leases+name+"?force=true&fieldManager=kubelet", applyPatch,
		fmt.Appendf(nil, `apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: %[1]s, ownerReferences: [{apiVersion: v1, kind: Node, name: %[1]s, uid: %[2]q}]}
spec: {holderIdentity: %[1]s, leaseDurationSeconds: 40, renewTime: %[3]q}
`, name, node.GetUID(), time.Now().UTC().Format(metav1.RFC3339Micro)))
}
