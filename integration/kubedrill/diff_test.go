package kubedrill

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
)

const diffEncryption = `
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aesgcm: {keys: [%s{name: old, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}
`

// The keys of "shop-2" sort before those of "shop", although its name sorts after it.
const diffShop = `
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop-2}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: kept, namespace: shop-2}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: gone, labels: {app: web}}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: again}, data: {a: one}}
---
{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {password: first-password}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {app: web}}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: "web:1"}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {containers: [{name: db, image: db}]}}
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec: {maxReplicas: 9, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
`

// diffCRD takes further properties of the spec, and whether v1 and v2 are the storage version.
const diffCRD = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget, shortNames: [wd]}
  versions:
  - name: v1
    served: true
    schema: &schema
      openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer}%s}}}}
    storage: %t
  - {name: v2, served: true, storage: %t, schema: *schema}
`

const (
	diffWeb  = "/apis/apps/v1/namespaces/shop/deployments/web"
	diffCore = "/api/v1/namespaces/shop/"
)

func TestDiff(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRig(t, controlplane.Options{
		APIOnly: true, Prefix: "/other/prefix", Encryption: fmt.Sprintf(diffEncryption, ""),
	})
	r.ApplyIn(t, "shop", diffShop)
	r.run("rewritten", diffRewritten)
	from := r.mark()
	diffMakeChanges(r)
	to := r.mark()
	r.run("sides", func(t *testing.T, r *rig) { diffSides(t, r, from, to) })
	r.run("selection", func(_ *testing.T, r *rig) { diffSelection(r, from, to) })
	r.run("secrets", func(t *testing.T, r *rig) { diffSecrets(t, r, from, to) })
	r.run("history", func(t *testing.T, r *rig) { diffHistory(t, r, from, to) })
	r.run("custom", diffCustom)
	r.run("rights", func(t *testing.T, r *rig) { diffRights(t, r, from) })
	r.run("re-encrypted", diffReencrypted)
	r.run("other cluster", diffOtherCluster)
}

// A diffOutput is what a command has printed, with single spaces between the words of a line.
type diffOutput struct {
	t              *testing.T
	stdout, stderr string
	raw            string // stdout with all its spaces
}

// diffRun runs `steward kube` with the keys of encryption at rest, unless the command names others.
func diffRun(r *rig, exit int, format string, a ...any) diffOutput {
	r.t.Helper()
	args := strings.Fields(fmt.Sprintf(format, a...))
	keys := []string{"kube", "--encryption-config", r.EncryptionFile}
	stdout, stderr, got := r.steward(append(keys, args...)...)
	if r.t.Logf("steward kube %s\n%.2000s%s", args, stdout, stderr); got != exit {
		r.t.Errorf("exit code %d, want %d", got, exit)
	}
	return diffOutput{r.t, regexp.MustCompile(` +`).ReplaceAllString(stdout, " "), stderr, stdout}
}

// has wants patterns in the standard output or error.
func (o diffOutput) has(patterns ...string) diffOutput {
	o.t.Helper()
	for _, p := range patterns {
		if !regexp.MustCompile(p).MatchString(o.stdout + o.stderr) {
			o.t.Errorf("the output lacks %q", p)
		}
	}
	return o
}

// ends wants nothing after a text in the standard output.
func (o diffOutput) ends(text string) {
	o.t.Helper()
	if !strings.HasSuffix(o.stdout, text) {
		o.t.Errorf("the output does not end with %q", text)
	}
}

// awaitBootstrap waits for the objects that an API server creates after it has become ready.
func awaitBootstrap(t *testing.T, r *rig) {
	const configMaps = "/api/v1/namespaces/kube-system/configmaps/"
	r.Await(t, "/api/v1/namespaces/default/endpoints/kubernetes", nil)
	r.Await(t, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes", nil)
	r.Await(t, configMaps+"extension-apiserver-authentication", nil)
	r.Await(t, configMaps+"kube-apiserver-legacy-service-account-token-tracking", nil)
}

// diffRewritten writes every key again, so that each stored object is compared in full with the served one.
func diffRewritten(t *testing.T, r *rig) {
	awaitBootstrap(t, r)
	for i := range 510 { // more than a page
		r.Create(t, "/api/v1/namespaces/shop-2/configmaps", fmt.Sprintf("metadata: {name: c%d}", i))
	}
	from := r.mark()
	all, err := r.KV.Get(t.Context(), "/other/", clientv3.WithPrefix())
	must(t, err)
	for _, kv := range all.Kvs {
		if kv.Lease == 0 {
			_, err := r.KV.Put(t.Context(), string(kv.Key), "", clientv3.WithIgnoreValue())
			must(t, err)
		}
	}
	diffRun(r, 0, "diff %d live", from).has(`no differences among [6-9]\d\d objects`)
	diffRun(r, 0, "diff %d live -n shop --status", from).has(`among 8 objects in namespace shop`)
}

func diffMakeChanges(r *rig) {
	t := r.t
	r.Patch(t, diffWeb+"/scale?fieldManager=autoscaler", "spec: {replicas: 5}")
	r.Patch(t, diffWeb+"/status?fieldManager=controller", "status: {replicas: 5}")
	r.Kubectl(t, "-n", "shop", "set", "image", "deploy/web", "web=web:2")
	r.Patch(t, diffWeb+"?fieldManager=cleaner", "metadata: {labels: {app: null}}")
	r.Patch(t, diffCore+"secrets/db", `{stringData: {password: second-password}, metadata: {annotations:
  {kubectl.kubernetes.io/last-applied-configuration: '{"stringData":{"password":"second-password"}}'}}}`)
	r.Delete(t, diffCore+"configmaps/gone")
	r.Delete(t, diffCore+"configmaps/again")
	r.Create(t, diffCore+"configmaps?fieldManager=helm", "{metadata: {name: again}, data: {a: two}}")
	r.Create(t, "/api/v1/namespaces/shop-2/configmaps", "metadata: {name: new}")
	r.Create(t, diffCore+"events", "{metadata: {name: e}, involvedObject: {namespace: shop}}")
	r.Create(t, "/apis/coordination.k8s.io/v1/namespaces/shop/leases", "metadata: {name: l}")
}

const diffExpected = `NAMESPACE KIND ADDED REMOVED CHANGED MOVED
shop ConfigMap 0 1 0 1
shop Deployment 0 0 1 0
shop Secret 0 0 1 0
shop-2 ConfigMap 1 0 0 0

added configmaps/new -n shop-2
moved configmaps/again -n shop (by helm)
 data.a: "one" -> "two"
removed configmaps/gone -n shop
changed deployments.apps/web -n shop (by autoscaler, kubectl-set)
 metadata.labels.app: "web" -> (none)
 spec.replicas: 1 -> 5
 spec.template.spec.containers[name=web].image: "web:1" -> "web:2"
changed secrets/db -n shop (by lab)
 data.password: (hidden) -> (hidden)
`

// diffSides wants the same answer however the second state is named and read.
func diffSides(t *testing.T, r *rig, from, to int64) {
	diffRun(r, 4, "diff -15h live").has("nearest restore points: --timeline .* revision")
	moment := time.Now().Format(time.RFC3339Nano)
	id := regexp.MustCompile(`\b[0-9A-Z]{26}\b`).FindString(r.mustSteward("backup", "create", "-o", "json"))
	for _, side := range []any{to, "newest", moment, id, "live", "live --direct"} {
		got := diffRun(r, 3, "diff %d %v", from, side).has("5 objects differ")
		if got.stdout != diffExpected {
			t.Errorf("want:\n%s", diffExpected)
		}
	}
	for _, flag := range []string{"", "--direct"} {
		diffRun(r, 3, "diff live %d %s", from, flag).has("added configmaps/gone", "replicas: 5 -> 1")
	}
	cmd := r.command("kube", "diff", fmt.Sprint(from), "live")
	cmd.Env = append(cmd.Env, "KUBECONFIG=")
	out, _ := cmd.CombinedOutput()
	diffOutput{t: t, stdout: string(out)}.has("reading the live objects from etcd", "removed configmaps/gone")

	var got struct {
		From    struct{ Revision int64 }
		To      struct{ Live bool }
		Summary struct{ Total struct{ Changed int } }
		Objects []struct {
			Name, Change string
			Fields       []struct{ Path, Before, After any }
		}
	}
	must(t, json.Unmarshal([]byte(diffRun(r, 3, "diff %d live -o json", from).stdout), &got))
	if got.From.Revision != from || !got.To.Live || got.Summary.Total.Changed != 2 || len(got.Objects) != 5 ||
		fmt.Sprint(got.Objects[1]) != "{again moved [{data.a one two}]}" {
		t.Errorf("got %+v", got)
	}
}

func diffSelection(r *rig, from, to int64) {
	for _, side := range []any{to, "live"} {
		run := func(exit int, args string) diffOutput {
			return diffRun(r, exit, "diff %d %v %s", from, side, args)
		}
		run(3, "-l app=web").has("2 objects differ", "changed deployments.apps/web")
		run(3, "-n shop --events").has("5 objects differ", "added events/e")
		run(3, "-n shop --leases").has("5 objects differ", "added leases.coordination.k8s.io/l")
		run(3, "cm -A --summary").has("3 objects differ", `from revision .*\nto (revision|the API)`).
			ends("shop-2 ConfigMap 1 0 0 0\n")
		run(3, "deploy/web -n shop --status --metadata -o wide").has(`status.replicas: \(none\) -> 5`,
			"metadata.generation: 1 -> 3", "metadata.resourceVersion", `managedFields\[manager=autoscaler\]`)
		run(1, "deploy/web").has("not found in namespace default")
		run(2, "deploymnts").has("did you mean deployments")
	}
}

func diffSecrets(t *testing.T, r *rig, from, to int64) {
	encoded := base64.StdEncoding.EncodeToString([]byte("second-password"))
	for _, command := range []string{fmt.Sprint("diff ", from, " live"), "history"} {
		for _, format := range []string{"wide", "json"} {
			exit := map[bool]int{false: 3}[command == "history"]
			args := command + " secret/db -n shop --metadata -o " + format
			diffRun(r, exit, "%s --show-secrets", args).has(encoded, "second-password")
			if got := diffRun(r, exit, "%s", args).has("hidden").stdout; strings.Contains(got, encoded) ||
				strings.Contains(got, "second-password") {
				t.Error("the output has the value of a Secret")
			}
		}
	}
	diffRun(r, 3, "diff %d live --encryption-config=", from).has("unreadable secrets/db", `aesgcm key "old"`,
		"4 objects differ, and 1 cannot be compared")
	diffRun(r, 0, "diff %d live --encryption-config=", to)
}

func diffHistory(t *testing.T, r *rig, from, to int64) {
	const row, undo = `\d+ \S*20\d\d-\S+Z `, " undo: steward kube apply deployments.apps/web .*\n"
	diffRun(r, 0, "history deploy/web -n shop --from-revision %d", from+1).has(
		"^REVISION SEEN CHANGE MANAGER\n"+row+"changed autoscaler\n spec.replicas: 1 -> 5\n"+undo+
			row+"changed kubectl-set\n.*web:2\"\n"+undo+row+"changed -\n metadata.labels.app",
		"1 more version differs only in status")
	diffRun(r, 0, "history deploy/web -n shop --status").has("created lab",
		"changed controller\n status.replicas")
	diffRun(r, 0, "history cm/gone -n shop").has("created lab", "deleted -")
	diffRun(r, 0, "history ns/shop").has("created")
	diffRun(r, 3, "history cm/kept -n shop-2 --from-revision %d", to).has("not changed after revision")
	diffRun(r, 3, "history cm/never").has("configmaps/never -n default not found")

	var got struct {
		Versions []struct {
			Change, UID string
			Managers    []string
			SeenBy      time.Time `json:"seen_by"`
		}
	}
	must(t, json.Unmarshal([]byte(diffRun(r, 0, "history cm/again -n shop -o json").stdout), &got))
	if v := got.Versions; len(v) != 3 || v[1].Change != "deleted" || v[2].Change != "recreated" ||
		v[0].UID != v[1].UID || v[1].UID == v[2].UID || !v[0].SeenBy.Before(v[2].SeenBy) ||
		!slices.Equal(v[2].Managers, []string{"helm"}) {
		t.Errorf("got %+v", got)
	}
}

// diffCustom follows a CRD that is in no snapshot. It gets a default and another storage version, and goes.
func diffCustom(t *testing.T, r *rig) {
	const (
		widget = "/apis/example.com/v1/namespaces/shop/widgets/w"
		crd    = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.example.com"
	)
	without := r.mark()
	r.ApplyIn(t, "shop", fmt.Sprintf(diffCRD, "", true, false)+
		"---\n{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}, spec: {size: 1}}")
	r.Apply(t, fmt.Sprintf(diffCRD, ", color: {type: string, default: red}", false, true))
	r.AwaitField(t, widget, "spec.color", "red")
	with := r.mark()
	diffRun(r, 0, "diff %d live wd -A --metadata", with).has("among 1 object")
	r.Patch(t, widget, "metadata: {labels: {a: b}}")
	diffRun(r, 3, "diff %d live wd -A", with).has(`\(by lab\)\n metadata.labels.a: .*\nfrom`)
	for _, side := range []any{with, "live"} {
		diffRun(r, 3, "diff %d %v wd -A", without, side).has("added widgets.example.com/w")
	}
	r.Patch(t, widget+"?fieldManager=operator", "spec: {size: 2}")
	r.Delete(t, crd)
	r.AwaitGone(t, crd)
	for _, side := range []any{r.mark(), "live"} {
		diffRun(r, 3, "diff %d %v -n shop", with, side).has("removed widgets.example.com/w")
	}
	for _, flag := range []string{"", fmt.Sprint("--from-revision ", with+1)} {
		diffRun(r, 0, "history wd/w -n shop %s", flag).has("changed operator\n spec.size: 1 -> 2", "deleted")
	}
	diffRun(r, 0, "history crd/widgets.example.com").has(`spec.versions\[name=v2\].storage: false -> true`, "deleted")
}

// diffRights: the objects that a user cannot list do not count as removed.
func diffRights(t *testing.T, r *rig, from int64) {
	r.Apply(t, "{apiVersion: v1, kind: ServiceAccount, metadata: {name: reader}}")
	kubeconfig := r.ServiceAccountKubeconfig(t, "default", "reader")
	args := fmt.Sprintf("diff %d live cm,secrets,svc -n shop --kubeconfig %s", from, kubeconfig)
	diffRun(r, 1, "%s", args).has(`cannot get resource "namespaces"`, "hint: add --direct")
	r.Apply(t, `
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: reader}
rules: [{apiGroups: [""], resources: [namespaces, configmaps, services], verbs: [get, list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: reader}
roleRef: {kind: ClusterRole, name: reader}
subjects: [{kind: ServiceAccount, name: reader, namespace: default}]`)
	controlplane.Eventually(t, "the role is in effect", func() error {
		return r.command("kube", "diff", "newest", "live", "svc", "--kubeconfig", kubeconfig).Run()
	})
	diffRun(r, 1, "%s", args).has("permission denied: list secrets in namespace shop",
		"2 objects differ in namespace shop, and 1 type could not be listed")
}

func diffReencrypted(t *testing.T, r *rig) {
	from := r.mark()
	r.KillAPIServers()
	diffRun(r, 1, "diff %d live", from).has("unreachable", "hint: add --direct")
	r.SetEncryption(t, fmt.Sprintf(diffEncryption, "{name: new, secret: ZmVkY2JhOTg3NjU0MzIxMA==}, "))
	r.StartAPIServers(t)
	secret, err := r.Get(t, diffCore+"secrets/db").MarshalJSON()
	must(t, err)
	_, err = r.Do(t.Context(), "PUT", diffCore+"secrets/db", string(secret))
	must(t, err)
	for _, side := range []any{r.mark(), "live"} {
		diffRun(r, 0, "diff %d %v secrets -A", from, side)
		diffRun(r, 3, "diff %d %v secrets -A --metadata", from, side).has("metadata.resourceVersion")
	}
}

func diffOtherCluster(t *testing.T, r *rig) {
	from := r.mark()
	_, err := r.KV.Put(t.Context(), r.Key("namespaces/kube-system"),
		`{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"kube-system","uid":"other"}}`)
	must(t, err)
	for _, flag := range []string{"", "--direct"} {
		diffRun(r, 4, "diff %d live %s", from, flag).has("belongs to another cluster")
	}
}
