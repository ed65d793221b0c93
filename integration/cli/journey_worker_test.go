package cli

import (
	"strings"
	"testing"

	"etcd-steward/integration/machines"
)

// newShop makes the first machine a master of the real kubeadm, and the second a worker that runs a
// Deployment. Further machines only have the programs.
func newShop(t *testing.T, count int) (f *fleet, master, worker *machines.Machine) {
	f = &fleet{t: t, n: machines.Start(t, machines.Options{Count: count})}
	for _, m := range f.n.Machines {
		m.InstallKubeadm(t)
	}
	master, worker = f.n.Machines[0], f.n.Machines[1]
	master.KubeadmInit(t)
	worker.KubeadmJoin(t, master)
	master.InstallSteward(t)
	master.WriteFile(t, "/root/web.yaml",
		strings.Replace(shopWorkload, "hostNetwork: true", "hostNetwork: true, nodeName: "+worker.Name, 1), 0o600, "")
	master.Script(t, adminKubectl+"create namespace shop; "+adminKubectl+"create -f /root/web.yaml")
	master.Script(t, adminKubectl+"rollout status --timeout 5m deployment/web")
	return f, master, worker
}

// scaleShop needs the controller manager and the worker.
func scaleShop(t *testing.T, master *machines.Machine) {
	master.Script(t, adminKubectl+"scale --replicas 2 deployment/web")
	master.Script(t, adminKubectl+"rollout status --timeout 5m deployment/web")
}
