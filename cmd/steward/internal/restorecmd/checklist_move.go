package restorecmd

import (
	"context"
	"slices"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/install"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/verify"
)

// registerWithin is how long the new masters' kubelets get to create their nodes.
const registerWithin = time.Minute

// moveTasks are what Kubernetes needs after a restore onto other addresses.
type moveTasks struct {
	tasks []converge.Finding
	// onWorkers replaces the plain restart of the kubelets.
	onWorkers  string
	incomplete bool
}

// findMoveTasks does not ask a clone: its kubeconfig could lead to the original, whose nodes must stay.
func (f finishedRestore) findMoveTasks(ctx context.Context) (t moveTasks) {
	if !f.basis.Moved {
		return t
	}
	t.incomplete = true
	m := nodeOf(f.Session).MapOf(f.basis)
	client, err := api.Connect(api.Options{
		Kubeconfig: f.options.API.Kubeconfig, Context: f.options.API.Context, Master: true,
	})
	if err != nil || m == nil || f.basis.Clone || len(f.Machine().Part("kube-apiserver")) == 0 {
		return t
	}
	return askMoveTasks(ctx, client, m)
}

// PrintMoveTasks adds to a checklist what Kubernetes needs after its masters have got other addresses.
func PrintMoveTasks(ctx context.Context, page *term.Page, client *api.Client, m *install.AddressMap) {
	checklist{page: page}.addMove(askMoveTasks(ctx, client, m))
}

func askMoveTasks(ctx context.Context, client *api.Client, m *install.AddressMap) moveTasks {
	t := moveTasks{incomplete: true}
	ctx, cancel := context.WithTimeout(ctx, registerWithin)
	defer cancel()
	isUnknown := func(task converge.Finding) bool { return task.State == converge.Waiting }
	_, _ = wait.Until(ctx, 2*time.Second, registerWithin, func() (bool, error) {
		tasks, onWorkers, err := verify.MoveTasks(ctx, client, m)
		if err == nil {
			t.incomplete = slices.ContainsFunc(tasks, isUnknown)
			t.tasks, t.onWorkers = slices.DeleteFunc(tasks, isUnknown), onWorkers
		}
		return !t.incomplete, nil
	})
	return t
}

func (c checklist) addMove(t moveTasks) {
	for _, task := range t.tasks {
		task = task.Clean()
		c.item(task.Object.Name+": "+task.Message+":", hint.Plain(task.Next))
	}
	if t.incomplete {
		c.item("Update the old site's nodes and ConfigMaps, as `kube verify` says.")
	}
	if t.onWorkers != "" {
		c.item("On every worker, give the kubelet the new address of the API:", hint.Plain(t.onWorkers))
		c.item("Change that address in people's kubeconfigs too.")
	}
}
