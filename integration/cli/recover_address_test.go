package cli

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRecoverKubeadmNewAddress gives the only master another address three times. The first recovery has
// every secret, the second is killed and has none, and the third is a plain `member update`.
func TestRecoverKubeadmNewAddress(t *testing.T) {
	lab.Soak(t)
	n := machines.Start(t, machines.Options{Count: 2})
	site, worker := newKubeadmSiteOn(t, firstOf(n, 1)), n.Machines[1]
	worker.InstallKubeadm(t)
	worker.KubeadmJoin(t, site.m1)
	d, m := &desk{fleet: site.fleet, code: site.code}, site.m1
	m.Script(t, adminKubectl+"-n kube-node-lease wait --for create --timeout 2m lease/m2")

	d.renumber(m, 91)
	screen := d.recovers(m, "steward recover")
	d.wantAll(screen, "control plane works at its new address", "keeps running",
		"have not reached the new address, even if they show Ready: m2", "cluster-info", "kubeadm-config")
	d.wantNewPod(m)
	_, left, _ := strings.Cut(screen, "Left for you:")
	for _, line := range checklistCommand.FindAllStringSubmatch(strings.ReplaceAll(left, "\r", ""), -1) {
		if strings.Contains(line[1], "kubelet.conf") {
			worker.Script(t, line[1])
		} else {
			m.Script(t, line[1])
		}
	}
	d.wantNewPod(worker)

	d.renumber(m, 92)
	killed := d.begins(m, "steward recover")
	d.attend("the files are changed", func() bool {
		return strings.Contains(killed.seen(), "restarting the kubelet")
	}, killed)
	d.kill(killed, m)
	d.wantAll(wantShell(t, m, 0, "", "steward recover --yes 2>&1"), "NOT CHECKED", "The cluster is whole")
	wantShell(t, m, 0, regexp.QuoteMeta(m.IP+":2380"), "steward member list -o wide")
	d.wantNewPod(m)

	d.renumber(m, 93)
	wantShell(t, m, 0, "restarting kube-scheduler", "steward member update m1 https://"+m.IP+":2380 --yes 2>&1")
	d.wantNewPod(m)
}

var mirrorTimeout = regexp.MustCompile(`Failed \w+ a mirror pod.*Timeout: request did not complete`)

// TestRecoverKubeadmStuckKubelet starts an etcd whose API server has outlived it, under a kubelet that has
// to be restarted.
func TestRecoverKubeadmStuckKubelet(t *testing.T) {
	lab.Soak(t)
	n := machines.Start(t, machines.Options{})
	n.Kubeadm(t)
	m := n.Machines[0]
	m.InstallSteward(t)
	for range 6 {
		m.Script(t, `cd /etc/kubernetes; mkdir -p steward-parked; mv manifests/etcd.yaml steward-parked
			while pgrep -x etcd; do sleep 0.2; done; systemctl restart kubelet; sleep 5`)
		began := time.Now()
		wantShell(t, m, 0, "The cluster is whole", "steward recover --yes 2>&1")
		t.Logf("recover took %v", time.Since(began))
		invocation := m.Property(t, "kubelet", "InvocationID")
		if mirrorTimeout.MatchString(m.Must(t, "journalctl", "_SYSTEMD_INVOCATION_ID="+invocation)) {
			t.Error("the kubelet has waited for its API server")
		}
		lab.Eventually(t, 3*time.Minute, "the API server is ready", func() error {
			return m.Run(t.Context(), "sh", "-c", adminKubectl+"get --raw /readyz").Err()
		})
	}
}

// renumber boots a machine with another last number in its address.
func (d *desk) renumber(m *machines.Machine, number int) {
	t, old := d.t, m.IP
	m.PowerCut(t)
	m.IP = fmt.Sprint(old[:strings.LastIndex(old, ".")+1], number)
	ip := exec.CommandContext(t.Context(), "ip", "-n", m.Namespace(), "-batch", "-")
	ip.Stdin = strings.NewReader(fmt.Sprintf("addr del %s/24 dev eth0\naddr add %s/24 dev eth0\n", old, m.IP))
	ip.Stderr = os.Stderr
	err := ip.Run()
	if err != nil {
		t.Fatal(err)
	}
	m.WriteFile(t, "/etc/hosts", strings.ReplaceAll(m.ReadFile(t, "/etc/hosts"), old, m.IP), 0o644, "")
	m.Boot(t)
	m.Script(t, "until pgrep -x kube-scheduler && pgrep -x kube-controller; do sleep 0.2; done")
}

func (d *desk) wantAll(screen string, texts ...string) {
	d.t.Helper()
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(screen), " "), text) {
			d.t.Errorf("the screen lacks %q", text)
		}
	}
}

// wantNewPod needs the controller manager, the scheduler, and the kubelet of a node.
func (d *desk) wantNewPod(node *machines.Machine) {
	t, master := d.t, d.n.Machines[0]
	workload := strings.NewReplacer("web", "probe",
		"hostNetwork", "nodeSelector: {kubernetes.io/hostname: "+node.Name+"}, hostNetwork").Replace(shopWorkload)
	master.WriteFile(t, "/root/probe.yaml", workload, 0o600, "")
	master.Script(t, adminKubectl+"create -f /root/probe.yaml")
	master.Script(t, adminKubectl+"rollout status --timeout 2m deployment/probe")
	master.Script(t, adminKubectl+"delete deployment/probe")
}
