package verify

import (
	"context"
	"slices"

	"etcd-steward/restore/install"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

// MoveTasks returns what is left to do in a cluster that was restored with a resolved map. A task that is
// Waiting cannot be named yet. onWorkers leads a worker to the new address of the API; "" if that has stayed.
func MoveTasks(ctx context.Context, c *api.Client, m *install.AddressMap) (tasks []converge.Finding, onWorkers string,
	err error,
) {
	site := NewMovedSite(c, m)
	tasks, err = site.Tasks(ctx)
	return tasks, site.WorkerCommand(), err
}

// expectMove accepts the changes that the tasks of a move make. It returns nil without a map.
func expectMove(ctx context.Context, o *Options) (*MovedSite, error) {
	if o.Map == nil {
		return nil, nil
	}
	site := NewMovedSite(o.Client, o.Map)
	err := site.ReadBackup(ctx, o.Backup)
	o.Accepted = o.Accepted.With(site.Touched()...)
	return site, err
}

// addMoveTasks replaces the advice to repair old masters, and explains silent workers.
func (c *checker) addMoveTasks(ctx context.Context, r *Result) {
	tasks, err := c.moved.Tasks(ctx)
	if err != nil {
		tasks = []converge.Finding{{
			Check: CheckMove, State: converge.Waiting, Component: converge.APIServer,
			Message: "cannot read what is left of the old site", Evidence: []string{err.Error()},
		}}
	}
	r.Findings = slices.DeleteFunc(r.Findings, func(f converge.Finding) bool {
		return slices.ContainsFunc(tasks, func(t converge.Finding) bool {
			return t.Object == kube.Ref{Resource: "nodes", Name: f.Node} && c.moved.WasMaster(f.Node)
		})
	})
	command := c.moved.WorkerCommand()
	for _, n := range r.Nodes {
		if n.Heartbeat == "none" && command != "" && !c.moved.WasMaster(n.Name) {
			tasks = append(tasks, converge.Finding{
				Check: CheckMove, State: converge.Note, Component: converge.Kubelet,
				Object: kube.Ref{Resource: "nodes", Name: n.Name}, Node: n.Name, Next: command,
				Message: "its kubelet may have the old address of the API; type the next command there",
			})
		}
	}
	r.Findings = append(r.Findings, tasks...)
}
