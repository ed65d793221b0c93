package verify

import (
	"fmt"
	"strings"
	"testing"

	"etcd-steward/integration/kubetest"
)

// TestReplacedAddress: the endpoints of a backup can have a master's old address beside its new one.
func TestReplacedAddress(t *testing.T) {
	const (
		endpoints = "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\n" +
			"metadata: {name: kubernetes, namespace: default}\nports: [{port: 1}]\n" +
			"endpoints: [{addresses: [old]}, {addresses: [new]}]"
		worker = "apiVersion: v1\nkind: Node\nmetadata: {name: worker}"
		master = "apiVersion: v1\nkind: Node\n" +
			"metadata: {name: m%d, labels: {node-role.kubernetes.io/control-plane: ''}}"
		lease = "apiVersion: coordination.k8s.io/v1\nkind: Lease\n" +
			"metadata: {name: apiserver-%d, namespace: kube-system}"
	)
	for name, c := range map[string]struct {
		masters, leases int
		want            string
	}{
		"one master":                {1, 1, "new:1"},
		"two masters":               {2, 1, "new:1 old:1"},
		"a server without a node":   {1, 2, "new:1 old:1"},
		"servers that share leases": {0, 1, "new:1 old:1"},
	} {
		objects := kubetest.New(kubetest.System, endpoints, worker)
		for i := range c.masters {
			objects.Apply(fmt.Sprintf(master, i))
		}
		for i := range c.leases {
			objects.Apply(fmt.Sprintf(lease, i))
		}
		backup, err := TakeInventory(t.Context(), objects.Reader(t.Context()), t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = backup.Close() })
		got, _ := NewServerChecker(ServerOptions{Backup: backup}).chooseAddresses([]string{"new:1"})
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", name, got, c.want)
		}
	}
}
