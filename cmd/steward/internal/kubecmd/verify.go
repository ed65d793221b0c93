package kubecmd

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"etcd-steward/cmd/internal/operation/reconcile"
	"etcd-steward/cmd/steward/internal/command"
)

// ReconcileFlags returns --wait, --kubeconfig and --context.
func ReconcileFlags(o *reconcile.Options) []*command.Flag {
	wait := command.Duration(&o.Wait, "wait", "wait this `DURATION` for Kubernetes").DefaultText("10m")
	return append([]*command.Flag{wait}, apiFlags(&o.API)...)
}

type verifyOptions struct {
	reconcile.Request
	point command.PointOptions
	// These describe a restore that steward has not made.
	restoredAt, bumpRevision string
}

func verifyCommand() *command.Spec {
	v := &verifyOptions{Options: reconcile.NewOptions()}
	return &command.Spec{
		Name: "verify", Summary: "check that Kubernetes has reconciled after a restore",
		Help: "Checks API servers, objects, workloads and nodes until all pass or --wait ends.",
		Details: `Checks that every API server serves the restored data, that the objects are those of the restore
point, that workloads have converged, and that controllers and nodes are alive. Each problem is attributed
to a component. The checks are repeated, so you can fix things meanwhile.

The restore point is the one that the running cluster was restored to. The API servers are taken from the
endpoints and the backup. The only writes are canaries, which are removed again. --accept takes
TYPE[/NAMESPACE]/NAME, TYPE, manager=NAME or all.

   steward kube verify --accept manager=argocd-controller
   steward kube verify --id BACKUP --restored-at -20m    # after etcdutl

Exits with 0 if the cluster has reconciled, with 3 if a check has failed, is waiting or could not run, and
with 4 if the kubeconfig is for another cluster.` + apiDetails + objectDetails,
		Examples: []string{"steward kube verify --identity steward-identity.txt"},
		Flags: slices.Concat(ReconcileFlags(&v.Options), []*command.Flag{
			command.List(&v.APIServers, "api-server", "`HOST:PORT` of each API server").DefaultText("detected"),
			command.List(&v.Accept, "accept", "intended `CHANGES`, as in TYPE/NAME or manager=NAME"),
			command.String(&v.PodCanary, "pod-canary", "also run a pod of this `IMAGE`"),
			command.String(&v.restoredAt, "restored-at", "`TIME` of a restore that steward has no record of"),
			command.String(&v.bumpRevision, "bump-revision", "`NUMBER` that such a restore added to the revision"),
		}, v.point.Flags(), command.ObjectFlags(&v.Objects)),
		Uses: command.Reading | command.Etcd | command.Spool, Operation: reconcile.Operation,
		Run: v.run,
	}
}

func (v *verifyOptions) run(ctx context.Context, s *command.Call) (err error) {
	if v.At, err = v.point.Point(s); err != nil {
		return err
	}
	if err := v.parseUnrecorded(s); err != nil {
		return err
	}
	return reconcile.Verify(ctx, s.Session, v.Request)
}

// parseUnrecorded reads the flags that describe a restore which steward has not made.
func (v *verifyOptions) parseUnrecorded(c *command.Call) (err error) {
	switch {
	case v.restoredAt == "" && v.bumpRevision != "":
		return c.Usage("--bump-revision requires --restored-at")
	case v.restoredAt == "":
		return nil
	case !v.NamesPoint() && v.Objects.File.Name == "":
		return c.Usage("--restored-at requires the restore point: --id, --to-revision or --to-time")
	}
	bump := cmp.Or(v.bumpRevision, "0")
	if v.Bump, err = strconv.ParseInt(bump, 10, 62); err != nil || v.Bump < 0 {
		return c.Usage("--bump-revision %q: want 0 or more", bump)
	}
	v.Restored, err = command.ParseWhen(v.restoredAt, time.Now())
	return err
}
