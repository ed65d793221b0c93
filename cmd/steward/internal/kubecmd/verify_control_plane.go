package kubecmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/verify"
	"etcd-steward/restore/kube/vitals"
)

// ReconcileControlPlane waits only for the API servers, the controller manager and the scheduler. It is for a
// cluster that has kept its data, and whose workers cannot reach it until a person has changed them.
func ReconcileControlPlane(ctx context.Context, s *command.Session, r ReconcileRequest) error {
	v := &verifyOptions{ReconcileRequest: r, accept: []string{"all"}, controlPlaneOnly: true}
	return v.reconcile(ctx, s)
}

var errControlPlaneWorks = errors.New("the control plane works")

func awaitControlPlane(ctx context.Context, c *command.Call, o verify.Options) error {
	c.Note("kube verify: checking the control plane at %s for up to %s", o.Client.Server(), term.Age(o.Wait))
	var open []converge.Finding
	o.Progress = func(r *verify.Result) error {
		open = controlPlaneProblems(r.Findings)
		if len(open) == 0 {
			return errControlPlaneWorks
		}
		return nil
	}
	_, err := verify.Run(ctx, o)
	switch {
	case errors.Is(err, errControlPlaneWorks):
		return nil
	case err != nil:
		return err
	}
	return controlPlaneError(open)
}

func controlPlaneError(open []converge.Finding) error {
	var messages []string
	for _, f := range open {
		subject := strings.TrimSpace(string(f.Component) + " " + cmp.Or(f.Object.String(), f.Node))
		messages = append(messages, subject+": "+f.Message)
	}
	return command.Wanting(hint.Parse(open[0].Next), "%s", strings.Join(messages, "; "))
}

// controlPlaneProblems leaves out the findings about nodes, workloads and other objects of the cluster.
func controlPlaneProblems(all []converge.Finding) []converge.Finding {
	parts := []converge.Component{
		converge.Etcd, converge.APIServer, converge.ControllerManager, converge.Scheduler,
	}
	return slices.DeleteFunc(converge.Blocking(all), func(f converge.Finding) bool {
		isOwn := f.Object == kube.Ref{} || f.Object.Resource == "leases" || vitals.IsCanary(f.Object)
		return !isOwn || !slices.Contains(parts, f.Component)
	})
}
