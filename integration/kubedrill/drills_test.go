package kubedrill

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/verify"
)

const (
	drillHome        = "/api/v1/namespaces/default/"
	drillDeployments = "/apis/apps/v1/namespaces/default/deployments/"
	drillDefinitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/"
	drillWidget      = "/apis/example.com/v1/namespaces/default/widgets/first"
	drillController  = drillHome + "replicationcontrollers/labeled"
	drillObjects     = `
apiVersion: v1
kind: ReplicationController
metadata: {name: labeled}
spec:
  replicas: 2
  template: {metadata: {labels: {app: labeled}}, spec: {containers: [{name: c, image: v1}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {containers: [{name: c, image: v1}]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: changed}, data: {state: b2xk}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: deleted}, data: {state: b2xk}}
---
{apiVersion: v1, kind: Secret, metadata: {name: changed}, data: {state: b2xk}}
---
{apiVersion: v1, kind: Secret, metadata: {name: deleted}, data: {state: b2xk}}
`
)

// drillReplicas are the Deployments of the drills, as they begin.
var drillReplicas = map[string]int{
	"grown": 1, "shrunk": 5, "growing": 1, "shrinking": 5, "rolling": 4, "rolled-back": 2, "updated": 2,
}

func drillDeployment(name string, replicas int) string {
	return fmt.Sprintf(`apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: %[2]d
  selector: {matchLabels: {app: %[1]s}}
  template: {metadata: {labels: {app: %[1]s}}, spec: {containers: [{name: c, image: v1}]}}
`, name, replicas)
}

// drillCustom returns a CustomResourceDefinition, and its object "first".
func drillCustom(kind string) string {
	return fmt.Sprintf(`apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[2]ss.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: %[1]s, plural: %[2]ss}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
{apiVersion: example.com/v1, kind: %[1]s, metadata: {name: first}, spec: {size: 1}}
`, kind, strings.ToLower(kind))
}

func drillScale(r *rig, name string, replicas int) {
	r.Patch(r.t, drillDeployments+name, fmt.Sprintf("spec: {replicas: %d}", replicas))
}

func drillSetImage(r *rig, name, image string) {
	r.Patch(r.t, drillDeployments+name,
		"spec: {template: {spec: {containers: [{name: c, image: "+image+"}]}}}")
}

// drillPods describes the pods of an application, as in "v1 Running", by name.
func drillPods(r *rig, app string) map[string]string {
	pods := map[string]string{}
	for _, pod := range r.List(r.t, drillHome+"pods?labelSelector=app="+app) {
		pods[pod.GetName()] = controlplane.Field(&pod, "spec.containers.0.image") + " " +
			controlplane.Field(&pod, "status.phase")
	}
	return pods
}

// drillCheckPods returns an error unless an application has exactly so many pods, which run an image.
func drillCheckPods(r *rig, app string, replicas int, image string) error {
	got := slices.Collect(maps.Values(drillPods(r, app)))
	if !slices.Equal(got, slices.Repeat([]string{image + " Running"}, replicas)) {
		return fmt.Errorf("%s has the pods %q, want %d of %s", app, got, replicas, image)
	}
	return nil
}

func drillAwaitPods(r *rig, app string, replicas int, image string) {
	r.t.Helper()
	controlplane.Eventually(r.t, "a rollout ends",
		func() error { return drillCheckPods(r, app, replicas, image) })
}

// TestDrills runs the fire drills (a) to (h), (j), (q) and (r) of the package comment. They share one
// restore, and each step begins where the previous one has ended.
func TestDrills(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRig(t, controlplane.Options{})
	r.Apply(t, drillObjects+"\n---\n"+drillCustom("Widget"))
	for name, replicas := range drillReplicas {
		r.Apply(t, drillDeployment(name, replicas))
	}
	drillAwaitPods(r, "rolled-back", 2, "v1")
	drillSetImage(r, "rolled-back", "v2")
	for name, replicas := range drillReplicas {
		drillAwaitPods(r, name, replicas, map[bool]string{false: "v1", true: "v2"}[name == "rolled-back"])
	}
	drillAwaitPods(r, "labeled", 2, "v1")
	drillAwaitPods(r, "db", 2, "v1")
	labeled := drillPods(r, "labeled")
	point := drillInterruptRollouts(r)
	drillMoveOn(r, labeled)
	r.restore(point, restoreOptions{etcdOnly: true})
	_ = r.run("c, d, e: components return one by one", drillAbsences) &&
		r.run("a, b, g, h, j: the old state", func(_ *testing.T, r *rig) { drillOldState(r, labeled) }) &&
		r.run("j: definition deleted", drillDefinitionDeleted) &&
		r.run("c, q, r: API server killed, kubelets and pods", drillWorkers) &&
		r.run("f: heartbeat, drain and uncordon", drillHeartbeat) &&
		r.run("docs/restore/kubernetes-objects.md", typeOverview)
}

// drillInterruptRollouts returns a restore point with three rollouts under way.
func drillInterruptRollouts(r *rig) int64 {
	r.Scheduler.Kill()
	drillSetImage(r, "rolling", "v2")
	controlplane.Eventually(r.t, "the rollout waits for the scheduler", func() error {
		got := strings.Join(slices.Sorted(maps.Values(drillPods(r, "rolling"))), ", ")
		if got != "v1 Running, v1 Running, v1 Running, v2 Pending, v2 Pending" {
			return errors.New(got)
		}
		return nil
	})
	r.ControllerManager.Kill()
	drillScale(r, "growing", 5)
	drillScale(r, "shrinking", 3)
	point := r.mark()
	r.StartControllers(r.t)
	return point
}

// drillMoveOn makes the changes that the restore undoes.
func drillMoveOn(r *rig, labeled map[string]string) {
	t := r.t
	r.Patch(t, drillController, "spec: {template: {metadata: {labels: {after: backup}}}}")
	r.Delete(t, drillHome+"pods/"+slices.Sorted(maps.Keys(labeled))[0])
	drillScale(r, "grown", 5)
	drillScale(r, "shrunk", 1)
	r.Kubectl(t, "rollout", "undo", "deployment/rolled-back")
	drillSetImage(r, "updated", "v2")
	for _, resource := range []string{"configmaps", "secrets"} {
		r.Create(t, drillHome+resource, "metadata: {name: created}")
		r.Patch(t, drillHome+resource+"/changed", "data: {state: bmV3}")
		r.Delete(t, drillHome+resource+"/deleted")
	}
	r.Delete(t, drillDefinitions+"widgets.example.com")
	r.Apply(t, drillCustom("Gadget"))
	r.AwaitGone(t, drillDefinitions+"widgets.example.com")
	r.AwaitField(t, drillHome+"pods?labelSelector=after=backup", "items.0.status.phase", "Running")
	drillAwaitPods(r, "grown", 5, "v1")
	drillAwaitPods(r, "shrunk", 1, "v1")
	drillAwaitPods(r, "rolled-back", 2, "v1")
	drillAwaitPods(r, "updated", 2, "v2")
	r.mark()
}

// One run follows the control plane from etcd alone to the verdict. The controllers keep their old leases.
func drillAbsences(t *testing.T, r *rig) {
	w := watchVerify(r, "--wait=10m")
	w.await(sight{"api-server-ready", blocking, converge.APIServer, "does not answer"})
	r.StartAPIServers(t)
	r.Kubelets.Start(t)
	w.await(sight{"controller-manager-lease", blocking, converge.ControllerManager, "before the restore"},
		sight{"converged", converge.Failed, converge.ControllerManager, "deployments.apps/shrinking"},
		sight{"converged", converge.Failed, converge.ControllerManager, "3 wanted, 5 created"})
	r.ControllerManager.Launch(t)
	w.await(sight{"scheduler-lease", converge.Failed, converge.Scheduler, "before the restore"},
		sight{"converged", converge.Failed, converge.Scheduler, "deployments.apps/growing"},
		sight{"converged", converge.Failed, converge.Scheduler, "Pending with no node and no conditions"})
	r.Scheduler.Start(t)
	w.green(sight{"pods-kept", "", "", "kept UID and restart count, 0 did not"})
}

// drillOldState does not wait: the verdict has promised all of this.
func drillOldState(r *rig, labeled map[string]string) {
	t := r.t
	if got := drillPods(r, "labeled"); !maps.Equal(got, labeled) {
		t.Errorf("the controller has the pods %v, want %v", got, labeled)
	}
	for name, replicas := range drillReplicas {
		image := "v1"
		switch name {
		case "growing":
			replicas = 5
		case "shrinking":
			replicas = 3
		case "rolling", "rolled-back":
			image = "v2"
		}
		if err := drillCheckPods(r, name, replicas, image); err != nil {
			t.Error(err)
		}
	}
	for _, want := range []struct{ path, field, value string }{
		{drillController, "spec.template.metadata.labels", "map[app:labeled]"},
		{drillHome + "configmaps/changed", "data.state", "b2xk"},
		{drillHome + "configmaps/deleted", "data.state", "b2xk"},
		{drillHome + "configmaps/created", "kind", ""},
		{drillHome + "secrets/changed", "data.state", "b2xk"},
		{drillHome + "secrets/deleted", "data.state", "b2xk"},
		{drillHome + "secrets/created", "kind", ""},
		{drillWidget, "spec.size", "1"},
		{drillDefinitions + "gadgets.example.com", "kind", ""},
	} {
		if got := controlplane.Field(r.Get(t, want.path), want.field); got != want.value {
			t.Errorf("%s of %s is %q, want %q", want.field, want.path, got, want.value)
		}
	}
}

// drillTypeNext waits for a red verdict, and executes the `steward kube apply` that a finding advises.
func drillTypeNext(r *rig, w *verifyWatch, s sight) {
	r.t.Helper()
	w.red(s)
	f := w.result.Findings[slices.IndexFunc(w.result.Findings, s.matches)]
	r.t.Log(describeFinding(f), r.mustSteward(append(strings.Fields(f.Next.String())[1:], "--yes")...))
}

func drillDefinitionDeleted(t *testing.T, r *rig) {
	r.Delete(t, drillDefinitions+"widgets.example.com")
	r.AwaitGone(t, drillDefinitions+"widgets.example.com")
	drillTypeNext(r, watchVerify(r), sight{"type-not-served", converge.Failed, "", "widgets.example.com"})
	r.AwaitField(t, drillWidget, "spec.size", 1)
}

func drillWorkers(t *testing.T, r *rig) {
	setVersion := func(node, version string) {
		r.Patch(t, "/api/v1/nodes/"+node+"/status", "status: {nodeInfo: {kubeletVersion: "+version+"}}")
	}
	setVersion("node-0", "v1.99.0")
	setVersion("node-1", "v1.20.0")
	r.Delete(t, drillHome+"pods/db-0")
	r.Patch(t, drillHome+"pods/db-1/status", "status: {containerStatuses: "+
		"[{name: c, image: v1, ready: true, restartCount: 1, state: {running: {}}}]}")
	w := watchVerify(r, "--wait=10m")
	w.await(sight{"kubelet-version", converge.Failed, converge.Kubelet, "node-0 : kubelet v1.99.0 is newer"},
		sight{"kubelet-version", converge.Failed, converge.Kubelet, "node-1 : kubelet v1.20.0 is over 3 minor"})
	r.KillAPIServers()
	w.await(sight{"api-server-ready", blocking, converge.APIServer, "does not answer"})
	r.StartAPIServers(t)
	for _, node := range r.Kubelets.Nodes {
		setVersion(node, "v"+lab.KubernetesVersion()+".0")
	}
	w.green(sight{"pods-kept", converge.Note, "", "2 did not"},
		sight{"pods-kept", "", "", "db-0 -n default: new UID"},
		sight{"pods-kept", "", "", "db-1 -n default: restart count 1, was 0"})
	var result verify.Result
	must(t, json.Unmarshal(w.result.line, &result))
	// The rollouts of the restore point were to end 2 pods of "shrinking", and the 3 old ones of "rolling".
	if p := result.Pods; p.Kept != 16 || p.Replaced != 1 || p.Restarted != 1 || p.Gone != 5 {
		t.Errorf("pods: %+v", p)
	}
	for _, node := range result.Nodes {
		if node.Heartbeat != "alive" || node.RestartKubelet {
			t.Errorf("node: %+v", node)
		}
	}
}

func drillHeartbeat(t *testing.T, r *rig) {
	r.Kubelets.Start(t, "node-1")
	w := watchVerify(r, "--wait=10m")
	w.await(sight{"node-heartbeat", converge.Failed, converge.Kubelet, "node-1 sudo systemctl restart kubelet"},
		sight{"converged", converge.Failed, converge.Kubelet, "node-1: the kubelet sends no heartbeat"})
	r.Kubectl(t, "drain", "node-1", "--grace-period=1", "--skip-wait-for-delete-timeout=1")
	w.await(sight{"object-changed", converge.Failed, "", "nodes/node-1"})
	r.Kubectl(t, "uncordon", "node-1")
	r.Kubelets.Start(t)
	w.green(sight{"node-heartbeat", converge.OK, "", "2 nodes"})
	for name, replicas := range map[string]int{"shrunk": 5, "db": 2} {
		if err := drillCheckPods(r, name, replicas, "v1"); err != nil {
			t.Error(err)
		}
	}
}
