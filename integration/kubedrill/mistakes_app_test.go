package kubedrill

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
)

// An app is testdata/chart in a namespace of its own, whose name its release and its volumes share.
type app struct {
	*rig
	name string
	// helm is unset if kubectl has applied the chart's manifests.
	helm   bool
	values string
}

// shell types a command line that must succeed, with NAME for the app's name.
func (a *app) shell(line string) applyOutput {
	a.t.Helper()
	return applyType(a.rig, 0, a.expand(line))
}

func (a *app) expand(line string) string {
	return strings.NewReplacer("NAME", a.name, "helm ", lab.Tool(a.t, "helm")+" ").Replace(line)
}

// install leaves the app with an earlier version. With a strategy, the last one is held back from db-0.
func (a *app) install(strategy string) {
	for i := range 3 {
		a.Apply(a.t, fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: %[1]s-%[2]d}, spec: {
  capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], storageClassName: %[1]s, hostPath: {path: /%[1]s/%[2]d}}}`,
			a.name, i))
	}
	a.shell("kubectl create namespace NAME")
	a.values = strategy
	a.deploy()
	if a.values += " --set image=v2"; strategy != "" {
		a.values += ",dbImage=v2"
	}
	a.deploy()
	a.shell(`kubectl patch -n NAME cm/settings --type merge -p '{"metadata":{"finalizers":["example.com/audit"]}}'`)
}

func (a *app) deploy() {
	if a.helm {
		a.shell("helm upgrade --install NAME testdata/chart -n NAME " + a.values)
	} else {
		a.shell("helm template NAME testdata/chart -n NAME --no-hooks " + a.values + " >" + a.manifests())
		a.shell("kubectl apply -f " + a.manifests())
	}
	a.settle()
}

func (a *app) manifests() string { return a.dir + "/" + a.name + ".yaml" }

// settle waits until the workloads that exist have all their pods, and no others.
func (a *app) settle() {
	settled := false
	defer func() {
		if !settled { // these show whether a pod lacks its volume, its node or its kubelet
			applyTry(a.rig, a.expand("kubectl describe -n NAME pods,pvc; kubectl describe nodes"))
			a.t.Log(a.Logged(a.name))
		}
	}()
	controlplane.Eventually(a.t, "the pods of "+a.name+" run", func() error {
		want := 0
		for _, kind := range []string{"deployments", "statefulsets"} {
			for _, w := range a.List(a.t, "/apis/apps/v1/namespaces/"+a.name+"/"+kind) {
				n := controlplane.Field(&w, "spec.replicas")
				updated := controlplane.Field(&w, "status.updatedReplicas")
				partitioned := controlplane.Field(&w, "spec.updateStrategy.rollingUpdate.partition") != ""
				if controlplane.Field(&w, "status.observedGeneration") != fmt.Sprint(w.GetGeneration()) ||
					controlplane.Field(&w, "status.readyReplicas") != n ||
					kind == "deployments" && updated != n || partitioned && updated == "" {
					return fmt.Errorf("%s: %v", w.GetName(), w.Object["status"])
				}
				want += map[string]int{"1": 1, "2": 2}[n]
			}
		}
		pods := a.List(a.t, "/api/v1/namespaces/"+a.name+"/pods")
		if len(pods) != want || slices.ContainsFunc(pods, func(pod controlplane.Object) bool {
			return pod.GetDeletionTimestamp() != nil || controlplane.Field(&pod, "status.phase") != "Running"
		}) {
			return fmt.Errorf("%d pods, want %d that run", len(pods), want)
		}
		return nil
	})
	settled = true
}

// content returns what the app consists of, by the names that steward prints. A workload includes the images
// that its pods run. It shares no code with steward.
func (a *app) content() map[string]string {
	all, running := map[string]string{}, map[string][]string{}
	for _, pod := range a.List(a.t, "/api/v1/namespaces/"+a.name+"/pods") {
		of := pod.GetLabels()["app"]
		running[of] = append(running[of], controlplane.Field(&pod, "spec.containers.0.image"))
	}
	core, apps := "/api/v1/namespaces/"+a.name+"/", "/apis/apps/v1/namespaces/"+a.name+"/"
	const rbac = "/apis/rbac.authorization.k8s.io/v1/"
	for _, path := range []string{
		core + "serviceaccounts", core + "secrets", core + "configmaps", core + "services",
		core + "persistentvolumeclaims", apps + "deployments", apps + "statefulsets", rbac + "clusterroles",
		rbac + "clusterrolebindings", "/api/v1/namespaces/kube-public/configmaps", strings.TrimSuffix(drillDefinitions, "/"),
	} {
		for _, o := range a.List(a.t, path) {
			if o.GetNamespace() != a.name && !strings.Contains(o.GetName(), a.name) || o.GetName() == "kube-root-ca.crt" {
				continue
			}
			declared := struct {
				Labels     map[string]string
				Release    string
				Finalizers []string
				Running    []string
				Rest       *controlplane.Object
			}{o.GetLabels(), o.GetAnnotations()["meta.helm.sh/release-name"], o.GetFinalizers(), nil, &o}
			name := strings.Replace(path[strings.LastIndex(path, "/")+1:], "customresourcedefinitions", `c\w+`, 1) +
				`\S*/` + o.GetName()
			if strings.HasPrefix(path, apps) {
				declared.Running = running[o.GetName()]
			}
			delete(o.Object, "metadata")
			delete(o.Object, "status")
			text, err := json.Marshal(declared)
			must(a.t, err)
			all[name] = string(text)
		}
	}
	return all
}

// differences returns patterns for the names of the objects that are not as they were.
func (a *app) differences(before map[string]string) []string {
	now := a.content()
	names := slices.Sorted(maps.Keys(before))
	return slices.DeleteFunc(names, func(name string) bool { return before[name] == now[name] })
}
