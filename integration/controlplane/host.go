package controlplane

import (
	"fmt"
	"net"
	"os/exec"
	"strings"

	"etcd-steward/integration/lab"
)

// A subnet is one of the 32 /20 networks in 198.18.0.0/15, which RFC 2544 reserves for tests. On the loopback
// interface, each of its addresses is this machine's.
type subnet int

const subnets = 32

func (s subnet) address(block, host int) string {
	return fmt.Sprintf("198.%d.%d.%d", 18+s/16, int(s)%16*16+block, host)
}

func (s subnet) master(i int) string { return s.address(0, 11+i) }
func (s subnet) node(i int) string   { return s.address(1+i/250, 1+i%250) }
func (s subnet) pods() string        { return s.address(8, 1) + "/21" }

// claimSubnet configures a subnet until the test ends. The next plane inherits that of a killed test.
func claimSubnet(t lab.T) subnet {
	t.Helper()
	lab.NeedRoot(t)
	for s := range subnet(subnets) {
		lock, err := net.Listen("unix", fmt.Sprintf("@etcd-steward-plane-%d", s))
		if err != nil {
			continue
		}
		ip := func(verb string) ([]byte, error) {
			cmd := exec.Command("ip", "address", verb, s.address(0, 1)+"/20", "dev", "lo", "scope", "host")
			return cmd.CombinedOutput()
		}
		t.Cleanup(func() {
			_, _ = ip("delete")
			_ = lock.Close()
		})
		if out, err := ip("replace"); err != nil {
			t.Fatalf("add addresses to the loopback interface: %v: %s", err, out)
		}
		return s
	}
	t.Fatalf("all %d subnets for control planes are in use", subnets)
	return 0
}

// Kubectl runs kubectl as an administrator and returns its standard output. The Client costs far less.
func (p *Plane) Kubectl(t lab.T, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), lab.KubeTool(t, "kubectl"), args...)
	cmd.Env, cmd.Stderr = []string{"KUBECONFIG=" + p.Kubeconfig, "HOME=" + p.dir, "GOGC=400"}, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("kubectl %s: %v\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out)
}
