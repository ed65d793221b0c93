package machines

import (
	"fmt"
	"os/exec"

	"etcd-steward/integration/lab"
)

const podSubnet = "10.244.0.0/24"

const bridgeNetwork = `{"cniVersion": "1.0.0", "name": "pods", "type": "bridge", "bridge": "pods",
"ipam": {"type": "host-local", "subnet": "` + podSubnet + `", "routes": [{"dst": "0.0.0.0/0"}]}}`

const corefile = `cluster.local {
	bind 10.244.0.1
	kubernetes cluster.local {
		kubeconfig /etc/kubernetes/admin.conf
	}
}
`

// GivePodsNetwork lets the pods of a cluster's only machine have addresses of their own, and names from
// CoreDNS. Services have no virtual address. Only one test at a time can use it.
func (m *Machine) GivePodsNetwork(t lab.T) {
	t.Helper()
	installUnpacked(t, m, "containernetworking-plugins", "lib/cni/bridge", "lib/cni/host-local", "lib/cni/loopback")
	m.Install(t, lab.Tool(t, "coredns"), "/usr/bin/coredns")
	m.WriteFile(t, "/etc/Corefile", corefile, 0o644, "")
	m.WriteFile(t, "/etc/cni/net.d/bridge.conf", bridgeNetwork, 0o644, "")
	// The machine cannot write to /proc/sys.
	script := fmt.Sprintf(`ip netns exec %[1]s sh -ec 'echo 1 >/proc/sys/net/ipv4/ip_forward
		ip link add name pods up type bridge; ip address add 10.244.0.1/24 dev pods'
		ip route replace %[2]s via %[3]s`, m.link(), podSubnet, m.IP)
	out, err := exec.CommandContext(t.Context(), "sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("route to the pods of %s: %v\n%s", m.Name, err, out)
	}
	m.Script(t, `mkdir -p /opt/cni; ln -s /usr/lib/cni /opt/cni/bin; rm /etc/cni/net.d/loopback.conf
		sed -i '/^clusterDNS:/{n;s/.*/- 10.244.0.1/}' /var/lib/kubelet/config.yaml
		systemd-run -q coredns -conf /etc/Corefile; systemctl restart containerd kubelet`)
}
