package kubedrill

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
)

const (
	applyShop    = "/api/v1/namespaces/shop"
	applyApps    = "/apis/apps/v1/namespaces/shop"
	applyBatch   = "/apis/batch/v1/namespaces/shop"
	applyVolumes = "/api/v1/persistentvolumes/"
)

func TestApply(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRig(t, controlplane.Options{
		Nodes: 1, Encryption: strings.Replace(verifyKeys("withheld"), "secrets", "podtemplates", 1),
	})
	before := applyOpenShop(r)
	for _, step := range []struct {
		name string
		test func(*rig, int64)
	}{
		{"nothing lost", applyNothingLost},
		{"terminating", applyTerminating},
		{"namespace", applyNamespace},
		{"differences", applyDifferences},
		{"again", applyAgain},
	} {
		if !r.run(step.name, func(_ *testing.T, r *rig) { step.test(r, before) }) {
			return // each of these builds on the one before
		}
	}
	r.run("token", applyToken)
	r.run("object", func(_ *testing.T, r *rig) { applyObject(r, before) })
	r.run("selector", func(_ *testing.T, r *rig) { applySelector(r, before) })
	r.run("secret", func(_ *testing.T, r *rig) { applySecret(r, before) })
	r.run("into", func(_ *testing.T, r *rig) { applyInto(r, before) })
	r.run("rights", func(_ *testing.T, r *rig) { applyRights(r, before) })
	r.run("failure", func(_ *testing.T, r *rig) { applyFailure(r, before) })
	r.run("terminal", applyTerminal)
	r.run("interrupted", applyInterrupted)
	r.run("volumes", applyLostVolumes)
	r.run("custom", applyCustom)
	r.run("convergence", applyConvergence)
	r.run("definition", applyDefinition) // its deletion would show in the warnings of other cases
	r.run("cases", applyCases)
	r.run("graphs", applyGraphs)
	r.run("bad input", func(_ *testing.T, r *rig) { applyBadInput(r, before) })
}

// applyOpenShop creates the namespace, and returns a revision at which it has converged.
func applyOpenShop(r *rig) int64 {
	t := r.t
	shop, err := os.ReadFile("testdata/apply-shop.yaml")
	must(t, err)
	r.Apply(t, applyCRD("Gadget", "v1", "size"))
	farMonth := fmt.Sprint(int(time.Now().Month()+5)%12 + 1)
	r.ApplyIn(t, "shop", strings.Replace(string(shop), "MONTH", farMonth, 1))
	const owner = "metadata: {ownerReferences: " +
		"[{apiVersion: apply.example/v1, kind: Gadget, name: g, uid: %q%s}]}"
	uid := r.Get(t, "/apis/apply.example/v1/namespaces/shop/gadgets/g").GetUID()
	r.Patch(t, applyShop+"/configmaps/owned", fmt.Sprintf(owner, uid, ""))
	r.Patch(t, applyShop+"/secrets/generated", fmt.Sprintf(owner, uid, ", controller: true"))
	r.AwaitField(t, applyBatch+"/jobs/migrate", "status.conditions.Complete.status", "True")
	r.AwaitField(t, applyBatch+"/jobs/import", "status.active", 1)
	r.AwaitField(t, applyApps+"/deployments/web", "status.readyReplicas", 2)
	r.AwaitField(t, applyShop+"/pods/bare", "status.phase", "Running")
	for _, claim := range []string{"files", "data-db-0"} {
		r.AwaitField(t, applyShop+"/persistentvolumeclaims/"+claim, "status.phase", "Bound")
	}
	r.Await(t, applyShop+"/secrets/app-token", func(o *controlplane.Object) bool {
		return controlplane.Field(o, "data.token") != ""
	})
	for _, made := range []string{
		"configmaps/kube-root-ca.crt", "endpoints/web", "endpoints/admin", "endpoints/db",
	} {
		r.Await(t, applyShop+"/"+made, nil)
	}
	return r.mark()
}

func applyNothingLost(r *rig, before int64) {
	applyAt(r, 0, before, "-n shop").fits().has(`dry run: 30 unchanged, \d+ left out`).
		lacks("suspended", "--yes", "autoscaler ")
}

func applyTerminating(r *rig, before int64) {
	t := r.t
	r.Delete(t, applyShop)
	r.Await(t, applyShop, func(o *controlplane.Object) bool {
		return strings.Contains(controlplane.Field(o, "status.conditions.NamespaceContentRemaining.message"),
			"gadgets.apply.example")
	})
	during := r.mark()
	applyAt(r, 4, before, "-n shop --yes").
		has("namespace shop is stuck in Terminating: "+
			"gadgets.apply.example/g has the finalizer apply.example/hold").
		follow("hint:", 0)
	r.AwaitGone(t, applyShop)
	applyAt(r, 4, during, "-n shop --yes").has("was already being deleted at the restore point")
	applyAt(r, 3, r.mark(), "-n shop").has("namespaces/shop not found at revision").
		follow("hint:", 0).has("deletionTimestamp", "deleted")
}

func applyNamespace(r *rig, before int64) {
	t := r.t
	r.Apply(t, `{apiVersion: v1, kind: Service, metadata: {name: squatter},
  spec: {type: NodePort, clusterIP: 10.96.0.51, ports: [{port: 80, nodePort: 30051}]}}`)
	r.AwaitField(t, applyVolumes+"shop-db", "status.phase", "Released")
	r.Delete(t, applyVolumes+"shop-files") // its disk is retained
	r.AwaitGone(t, applyVolumes+"shop-files")
	from := r.Revision(t)
	applyAt(r, 0, before, "pvc/data-db-0 -n shop --into twin").has("^warning .* takes volume shop-db")
	applyAt(r, 3, before, "secret/app-token -n shop").has("blocked .* its service account does not exist")
	plan := applyAt(r, 0, before, "-n shop").fits().has(
		"created namespaces/shop created limitranges/limits", "created persistentvolumes/shop-files",
		"changed persistentvolumes/shop-db reserved for claim data-db-0",
		"secrets/app-token -n shop gets a new token",
		"services/admin -n shop cluster IP 10.96.0.51 is taken by services/squatter -n default",
		"node port 30051 is taken by services/squatter", "services/web -n shop created",
		"jobs.batch/import -n shop was unfinished", "left out jobs.batch/migrate -n shop finished",
		"cronjobs.batch/due -n shop suspended", "cronjobs.batch/later -n shop created",
		"created secrets/generated -n shop",
		"clusterrolebindings.rbac.authorization.k8s.io/shop-app cluster-scoped; .* still exists",
		`pods \(\d+\), replicasets \(1\)`, "dry run: 31 created, 1 changed", "nothing was changed")
	written, err := r.KV.Get(t.Context(), r.Key(""), clientv3.WithPrefix(), clientv3.WithMinModRev(from+1))
	must(t, err)
	for _, kv := range written.Kvs {
		if key := string(kv.Key); strings.Contains(key, "shop") && !strings.Contains(key, "/events/") {
			t.Errorf("the dry run wrote %s", key)
		}
	}

	done := plan.follow("to proceed:", 0).fits().has("31 created, 1 changed", "32 of 32 objects converged").
		lacks("dry run", "overrides", "not restored", "no longer owned")
	applyCheckShop(r)
	done.follow("suspended", 0)
	applyWants(r, applyBatch+"/cronjobs/due", "spec.suspend", "false")
	applyWants(r, applyShop+"/secrets/generated", "data.password", "aHVudGVyLWdlbg==",
		"metadata.ownerReferences.g.controller", "true")
}

// applyCheckShop does not wait: the command has claimed that all has converged.
func applyCheckShop(r *rig) {
	applyWants(r, applyApps+"/deployments/web", "status.readyReplicas", "2")
	applyWants(r, applyApps+"/statefulsets/db", "status.readyReplicas", "1")
	applyWants(r, applyShop+"/pods/bare", "status.phase", "Running")
	for claim, volume := range map[string]string{"files": "shop-files", "data-db-0": "shop-db"} {
		applyWants(r, applyShop+"/persistentvolumeclaims/"+claim, "status.phase", "Bound",
			"spec.volumeName", volume)
	}
	applyWants(r, applyShop+"/services/web", "spec.clusterIP", "10.96.0.50", "spec.ports.0.nodePort", "30050")
	applyWants(r, applyBatch+"/jobs/import", "status.active", "1")
	applyWants(r, applyBatch+"/cronjobs/due", "spec.suspend", "true")
	applyWants(r, applyBatch+"/cronjobs/later", "spec.suspend", "false")
	applyWantsNone(r, applyBatch+"/jobs/migrate")
	gadget := r.Get(r.t, "/apis/apply.example/v1/namespaces/shop/gadgets/g")
	applyWants(r, applyShop+"/configmaps/owned", "metadata.ownerReferences.g.uid", string(gadget.GetUID()))
	applyWants(r, applyShop+"/configmaps/settings", "metadata.managedFields.0.manager", "lab",
		"metadata.managedFields.1", "")
}

func applyToken(_ *testing.T, r *rig) {
	var token struct{ Data struct{ Token []byte } }
	text, err := r.Get(r.t, applyShop+"/secrets/app-token").MarshalJSON()
	must(r.t, err)
	must(r.t, json.Unmarshal(text, &token))
	controlplane.Eventually(r.t, "the new token has its role", func() error {
		return applyShell(r, "kubectl get --raw "+applyShop+"/pods --kubeconfig "+
			r.TokenKubeconfig(r.t, string(token.Data.Token))).Run()
	})
}

// applyDifferences wants only the differences that follow from new UIDs, or that the command has announced.
func applyDifferences(r *rig, before int64) {
	var got []string
	for _, o := range applyType(r, 3, fmt.Sprintf("steward kube diff %d live -n shop -o json", before)).
		answer().Objects {
		if o.Controlled || o.Resource == "endpoints" {
			continue
		}
		if o.Change != "moved" {
			got = append(got, o.Resource+"/"+o.Name+" "+o.Change)
		}
		for _, f := range o.Fields {
			got = append(got, o.Resource+"/"+o.Name+" "+f.Path)
		}
	}
	want := []string{
		"configmaps/owned metadata.ownerReferences[name=g].uid",
		"jobs/import metadata.labels.controller-uid",
		`jobs/import metadata.labels["batch.kubernetes.io/controller-uid"]`,
		`jobs/import spec.selector.matchLabels["batch.kubernetes.io/controller-uid"]`,
		"jobs/import spec.template.metadata.labels.controller-uid",
		`jobs/import spec.template.metadata.labels["batch.kubernetes.io/controller-uid"]`,
		"jobs/migrate removed",
		`persistentvolumeclaims/data-db-0 metadata.annotations["pv.kubernetes.io/bound-by-controller"]`,
		"secrets/app-token data.token",
		`secrets/app-token metadata.annotations["kubernetes.io/service-account.uid"]`,
		"services/admin spec.clusterIP", "services/admin spec.clusterIPs",
		"services/admin spec.ports[port=80].nodePort",
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		r.t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func applyAgain(r *rig, before int64) {
	a := applyAt(r, 0, before, "-n shop --yes -o json").answer()
	for _, o := range a.Objects {
		if o.Action != "unchanged" && o.Action != "left-out" {
			r.t.Errorf("%s is %s", o.Object, o.Action)
		}
	}
	if a.DryRun || a.Converged == nil || !*a.Converged || a.Point.Revision != before || len(a.Objects) < 28 {
		r.t.Errorf("got %+v", a)
	}
}

func applyInto(r *rig, before int64) {
	const twin = "/api/v1/namespaces/twin"
	refused := applyAt(r, 4, before, "-n shop --into twin --yes").fits().has(
		"^warning persistentvolumeclaims/data-db-0 -n twin: volume shop-db belongs to claim data-db-0 in namespace shop",
		"blocked statefulsets.apps/db -n twin needs persistentvolumeclaims/data-db-0",
		"data.db still refers to namespace shop", "node port 30050 is taken by services/web -n shop",
		"has the same hosts as the original", "3 objects cannot be applied; nothing was changed")
	applyWantsNone(r, twin)
	refused.follow("hint:", 3).has("3 blocked", "27 of 27 objects converged")
	applyWants(r, twin, "metadata.labels.team", "sales")
	applyWants(r, "/apis/rbac.authorization.k8s.io/v1/namespaces/twin/rolebindings/app",
		"subjects.app.namespace", "twin")
	applyWants(r, "/apis/apps/v1/namespaces/twin/deployments/web", "status.readyReplicas", "2")
	applyWantsNone(r, "/apis/apps/v1/namespaces/twin/statefulsets/db", twin+"/persistentvolumeclaims/files")
	applyWants(r, applyVolumes+"shop-db", "spec.claimRef.namespace", "shop", "status.phase", "Bound")
}

// applyRights grants exactly the permissions that are named, which must then be enough.
func applyRights(r *rig, before int64) {
	t := r.t
	r.Apply(t, "{apiVersion: v1, kind: ServiceAccount, metadata: {name: intern}}")
	kubeconfig := r.ServiceAccountKubeconfig(t, "default", "intern")
	args := "sa,secrets,roles,rolebindings,deploy,svc -n shop --into intern --yes --kubeconfig " + kubeconfig
	applyAt(r, 1, before, args).has(`cannot get resource "namespaces"`).follow("hint:", 0)
	applyGrant(r, kubeconfig, "get namespaces")
	refused := applyAt(r, 4, before, args).has("21 permissions are missing; nothing was changed",
		"create namespaces intern", "patch deployments.apps in namespace intern",
		"list pods in namespace intern")
	refused.follow("hint:", 0).has("default:intern")
	applyWantsNone(r, "/api/v1/namespaces/intern")
	var named []string
	for line := range strings.SplitSeq(refused.stderr, "\n") {
		if strings.HasPrefix(line, "  ") {
			named = append(named, line)
		}
	}
	applyGrant(r, kubeconfig, named...)
	applyAt(r, 0, before, args).has("12 of 12 objects converged",
		// This user cannot list Services, so only the write finds the addresses taken.
		"cluster IP 10.96.0.50 is taken or out of range", "node port 30050 is taken or out of range")
	r.Patch(t, "/api/v1/namespaces/intern/secrets/db", "data: null")
	applyAt(r, 4, before, args).has("update secrets in namespace intern").lacks("patch", "create")
}

// applyGrant gives the service account intern permissions such as "get deployments.apps".
func applyGrant(r *rig, kubeconfig string, permissions ...string) {
	var rules, check string
	for _, p := range permissions {
		words := strings.Fields(p)
		resource, group, _ := strings.Cut(words[1], ".")
		rules += fmt.Sprintf("{verbs: [%s], apiGroups: [%q], resources: [%s]}, ", words[0], group, resource)
		check = "kubectl auth can-i " + words[0] + " " + words[1] + " --kubeconfig " + kubeconfig
	}
	r.Apply(r.t, fmt.Sprintf(`
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: intern-%d}, rules: [%s]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: intern-%[1]d},
  roleRef: {kind: ClusterRole, name: intern-%[1]d},
  subjects: [{kind: ServiceAccount, name: intern, namespace: default}]}`, len(permissions), rules))
	controlplane.Eventually(r.t, "the role is in effect", func() error { return applyShell(r, check).Run() })
}
