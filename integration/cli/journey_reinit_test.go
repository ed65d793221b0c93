package cli

import (
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestJourneyKubeadmInit restores a master on which somebody has typed `kubeadm reset` and `kubeadm init`.
// A worker that joined before must then run new pods.
func TestJourneyKubeadmInit(t *testing.T) {
	lab.Soak(t)
	f := &fleet{t: t, n: machines.Start(t, machines.Options{Count: 2})}
	master, worker := f.n.Machines[0], f.n.Machines[1]
	master.InstallKubeadm(t)
	worker.InstallKubeadm(t)
	master.KubeadmInit(t)
	worker.KubeadmJoin(t, master)
	master.InstallSteward(t)
	master.WriteFile(t, "/root/web.yaml",
		strings.Replace(shopWorkload, "hostNetwork: true", "hostNetwork: true, nodeName: "+worker.Name, 1), 0o600, "")
	master.Script(t, adminKubectl+"create namespace shop; "+adminKubectl+"create -f /root/web.yaml")
	master.Script(t, adminKubectl+"rollout status --timeout 5m deployment/web")
	wantShell(t, master, 0, "", "steward setup --store /srv/backups --ca-keys --yes --new-identity /root/identity.txt")
	// It would store the new cluster, and the restore would ask for a history.
	master.Systemctl(t, "stop", "stewardd")

	master.KubeadmInit(t)
	const restore = "steward restore plan " + siteIdentity
	wantShell(t, master, 0, `(?s)ANOTHER\s+KUBERNETES\s+CA.*steward restore kit --set-aside`, restore+" --dry-run")
	screen := f.journey(1).types(master, restore)
	for _, want := range []string{"Restore that node kit first?", "Reconciled: "} {
		if !strings.Contains(screen, want) {
			t.Errorf("%q is missing", want)
		}
	}
	master.Script(t, adminKubectl+"scale --replicas 2 deployment/web")
	master.Script(t, adminKubectl+"rollout status --timeout 5m deployment/web")
}
