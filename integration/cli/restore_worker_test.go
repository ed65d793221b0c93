package cli

import (
	"fmt"
	"strings"
	"testing"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRealKubeletWorker restores a control plane under a worker with a real kubelet and containerd. The pod
// of the backup keeps its process. The verdict waits until the pod that the backup lacks is no orphan.
func TestRealKubeletWorker(t *testing.T) {
	t.Parallel()
	lab.Soak(t)
	f := newFleet(t, 2, 1, machines.EtcdOptions{Flavour: machines.StaticPod})
	master, worker := f.c.Members[0], f.n.Machines[1]
	f.c.RunControlPlane(t)
	f.c.WaitAPIServer(t, master)
	f.c.RunWorker(t, worker)
	api := controlplane.NewClient(t, master.APIServerURL(), f.c.CA, machines.AdminToken)
	runPod := func(name string) (pid string) {
		pod := strings.Replace(machines.IdlePod(name, name), "spec:",
			"spec:\n  automountServiceAccountToken: false", 1)
		api.Apply(t, pod)
		api.AwaitField(t, "/api/v1/namespaces/kube-system/pods/"+name,
			"status.conditions.Ready.status", "True")
		return awaitProcesses(t, worker, "^pause "+name, 1)
	}
	kept := runPod("kept")
	f.run(0, master.Machine, "backup", "kit")
	f.run(0, master.Machine, "backup", "create")
	runPod("forgotten")
	master.WriteFile(t, "/root/identity.txt", f.identity.String()+"\n", 0o600, "")

	r := f.run(0, master.Machine, append(restoreAlone, "--no-kube-verify")...)
	findAdvice(t, r, "NOT VERIFIED: --no-kube-verify is set")
	command := strings.Fields(findAdvice(t, r, `steward kube verify --identity \S+`))
	r = f.run(0, master.Machine, append(command[1:], "-o", "wide")...)
	for _, want := range []string{
		"Pods: 1 kept, 0 restarted, 0 replaced, 0 gone",
		"every kubelet runs the pods that the API has for it",
		fmt.Sprintf(`%s True \S+ alive 1 0 `, worker.Name),
	} {
		findAdvice(t, r, want)
	}
	awaitProcesses(t, worker, "^pause forgotten", 0)
	if now := awaitProcesses(t, worker, "^pause kept", 1); now != kept {
		t.Errorf("the pod ran as process %s, and now as %s", kept, now)
	}
}
