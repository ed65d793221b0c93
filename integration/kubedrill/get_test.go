package kubedrill

import (
	_ "embed"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/yaml"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/kubetest"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/history"
)

//go:embed testdata/get.yaml
var getObjects string

const getEncryption = `
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers: [aescbc: {keys: [{name: cbc, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}]
- resources: [configmaps]
  providers: [aesgcm: {keys: [{name: gcm, secret: ZmVkY2JhOTg3NjU0MzIxMA==}]}]
- resources: [widgets.example.com]
  providers: [secretbox: {keys: [{name: box, secret: c2VjcmV0IGlzIHNlY3VyZSwgaXMgaXQ/IHllcyBpdCE=}]}]
`

// TestGet compares `steward kube get` and `census` with an API server and kubectl, and then uses neither.
func TestGet(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRig(t, controlplane.Options{APIOnly: true, Prefix: "/k8s/one", Encryption: getEncryption})
	r.ApplyIn(t, "shop", getObjects)
	awaitBootstrap(t, r)
	served := getDiscovery(t, r)
	t.Run("types", func(t *testing.T) { getTypes(t, served) })
	r.run("every object", func(t *testing.T, r *rig) { getEveryObject(t, r, served) })
	r.run("as kubectl", getAsKubectl)
	r.run("tables", getTables)
	r.run("expired credentials", getExpired)
	r.KillAPIServers()
	r.run("census", getCensus)
	r.run("damaged", getDamaged)
	r.run("keys", getKeys)
}

func getParsed[T any](t *testing.T, text string) (value T) {
	t.Helper()
	must(t, yaml.Unmarshal([]byte(text), &value))
	return value
}

// getDiscovery returns the served types that are stored in etcd, by the path of their collection.
func getDiscovery(t *testing.T, r *rig) map[string]metav1.APIResource {
	paths, served := []string{"/api/v1"}, map[string]metav1.APIResource{}
	apis := r.Await(t, "/apis", func(o *controlplane.Object) bool {
		return strings.Contains(controlplane.Field(o, "groups"), "example.com/v1")
	})
	for _, group := range kube.Map(apis.Object).Items("groups") {
		if group.Text("name") != "events.k8s.io" { // a second view of the core group's events
			paths = append(paths, "/apis/"+group.Text("preferredVersion.groupVersion"))
		}
	}
	for _, path := range paths {
		var list metav1.APIResourceList
		must(t, runtime.DefaultUnstructuredConverter.FromUnstructured(r.Await(t, path, nil).Object, &list))
		for _, resource := range list.APIResources {
			if resource.Version = list.GroupVersion; slices.Contains(resource.Verbs, "watch") {
				served[path+"/"+resource.Name] = resource
			}
		}
	}
	return served
}

// getTypes wants the built-in types as the API server describes them, by each of their names.
func getTypes(t *testing.T, served map[string]metav1.APIResource) {
	if len(served) < 55 {
		t.Errorf("only %d types were discovered", len(served))
	}
	builtin := kube.NewReader(kube.Options{})
	for _, s := range served {
		if s.Version == "example.com/v1" {
			continue
		}
		want := fmt.Sprint(s.Version, s.Name, s.Kind, s.Namespaced, s.ShortNames, s.Categories)
		for _, name := range append([]string{s.Name, s.SingularName, s.Kind}, s.ShortNames...) {
			b, err := builtin.Resolve(name)
			got := fmt.Sprint(b.APIVersion(), b.Resource, b.Kind, b.Namespaced, b.ShortNames, b.Categories)
			if got != want {
				t.Errorf("%s: got %s, want %s: %v", name, got, want, err)
			}
		}
	}
}

// getEveryObject wants exactly the objects that the API server lists at the same revision, field by field.
func getEveryObject(t *testing.T, r *rig, served map[string]metav1.APIResource) {
	id := func(o kube.Map) string {
		return o.Text("kind") + " " + o.Text("metadata.namespace") + "/" + o.Text("metadata.name")
	}
	revision, want := r.mark(), map[string]kube.Map{}
	query := fmt.Sprint("?resourceVersionMatch=Exact&resourceVersion=", revision)
	for path, s := range served {
		for _, o := range r.List(t, path+query) {
			o.SetAPIVersion(s.Version) // the items of a list have neither
			o.SetKind(s.Kind)
			want[id(o.Object)] = o.Object
		}
	}
	for _, format := range []string{"json", "yaml"} {
		stdout, stderr, exit := r.steward("kube", "get", "-A", "--show-managed-fields", "-o", format,
			"--encryption-config", r.EncryptionFile, toRevision(revision))
		items := kube.Map(getParsed[map[string]any](t, stdout)).Items("items")
		if exit != 0 || strings.Contains(stderr, "warning") || len(items) != len(want) || len(want) < 200 {
			t.Errorf("%s: exit code %d, %d objects, want %d\n%s", format, exit, len(items), len(want), stderr)
		}
		for _, got := range items {
			if !reflect.DeepEqual(got, want[id(got)]) {
				t.Errorf("%s: %s:\ngot  %v\nwant %v", format, id(got), got, want[id(got)])
			}
		}
	}
}

func getAsKubectl(t *testing.T, r *rig) {
	r.mark()
	for _, args := range []string{
		"cm/web -n shop -o yaml", "wd w -n shop -o yaml", "crd/widgets.example.com -o yaml",
		"all,ip,ing.networking,no -n shop -o name", "all,cm,Secret -A -l app=web,!tier -o name",
	} {
		words := strings.Fields("get " + args)
		got := r.mustSteward(append([]string{"kube", "--encryption-config", r.EncryptionFile}, words...)...)
		want := r.Kubectl(t, words...)
		if strings.HasSuffix(args, "name") { // kubectl keeps the order of the arguments
			got = strings.Join(slices.Sorted(strings.Lines(got)), "")
			want = strings.Join(slices.Sorted(strings.Lines(want)), "")
		}
		if got != want || got == "" {
			t.Errorf("get %s:\n%s\nwant:\n%s", args, got, want)
		}
	}
}

// getCells returns the cells of tables by the object's name and the column's title. No cell may have two
// spaces in a row.
func getCells(tables string) map[[2]string]string {
	cells := map[[2]string]string{}
	for table := range strings.SplitSeq(strings.TrimSpace(tables), "\n\n") {
		lines := strings.Split(table, "\n")
		titles := regexp.MustCompile(`  +`).Split(lines[0], -1)
		for _, line := range lines[1:] {
			row := regexp.MustCompile(`  +`).Split(line, -1)
			for i := range min(len(row), len(titles)) {
				cells[[2]string{row[0], titles[i]}] = strings.Replace(row[i], "<none>", "-", 1)
			}
		}
	}
	return cells
}

// getTables compares the columns that both programs have.
func getTables(t *testing.T, r *rig) {
	r.Patch(t, "/api/v1/namespaces/shop/pods/web/status", `status: {phase: Running, podIP: 10.0.0.1,
  containerStatuses: [{name: web, restartCount: 3, state: {waiting: {reason: CrashLoopBackOff}}}]}`)
	r.mark()
	const types = "po,svc,deploy,sts,cm,secret,ing,sc"
	want, compared := getCells(r.Kubectl(t, "get", types, "-n", "shop", "-o", "wide")), 0
	for cell, got := range getCells(diffRun(r, 0, "get %s -n shop -o wide", types).raw) {
		if w, ok := want[cell]; ok && cell[1] != "AGE" {
			if compared++; got != w {
				t.Errorf("%v: got %q, want %q", cell, got, w)
			}
		}
	}
	if compared < 28 {
		t.Errorf("only %d cells were compared", compared)
	}
	diffRun(r, 0, "get po -A").has(
		`^NAMESPACE NAME READY STATUS RESTARTS AGE\nshop web 0/1 CrashLoopBackOff 3 \S+\nrevision`)
	diffRun(r, 3, "get po").has(`no pods found in namespace "default"`, "hint: -A finds matches")
	diffRun(r, 3, "get po wep -n shop -o yaml").has(`^revision`, `pods "wep" not found`, `mean "web"`)
	diffRun(r, 2, "get widgts").has(`unknown type "widgts"`, "did you mean widgets")
	diffRun(r, 2, "get po -l =").has("invalid label selector")
	diffRun(r, 2, "get po --etcd-prefix /registry").has("hint: pass --etcd-prefix /k8s/one")
}

func getExpired(t *testing.T, r *rig) {
	diffRun(r, 1, "diff newest live --kubeconfig %s", r.TokenKubeconfig(t, "expired")).has(
		"are expired or invalid", "hint: add --direct")
}

// getCensus compares the sums with etcd's.
func getCensus(t *testing.T, r *rig) {
	revision := r.mark()
	all, err := r.KV.Get(t.Context(), r.Key("")+"/", clientv3.WithPrefix(), clientv3.WithRev(revision))
	must(t, err)
	want, largest := history.Amount{Objects: all.Count}, history.LargeKey{}
	for _, kv := range all.Kvs {
		size := int64(len(kv.Value))
		if want.Bytes += size; size > largest.Bytes {
			largest = history.LargeKey{Key: string(kv.Key), Bytes: size}
		}
	}
	got := getParsed[history.Census](t, diffRun(r, 0, "census -o json %s", toRevision(revision)).raw)
	if got.Prefix != "/k8s/one" || got.Total != want || got.Largest[0] != largest || len(got.Problems) > 0 {
		t.Errorf("got %+v, want %+v and %+v", got, want, largest)
	}
	diffRun(r, 0, "census -n shop").has(`Events: 1 \(`, "configmaps aesgcm:gcm 1 1", "secrets aescbc:cbc 1 1",
		"widgets.example.com secretbox:box 1 1")
	diffRun(r, 0, "census --encryption-config=").has("secrets aescbc:cbc 1 0", "hint: pass an Encryption")
	diffRun(r, 3, "census -n none").has(`no objects found in namespace "none"`)
}

// getDamaged writes values that no API server would.
func getDamaged(t *testing.T, r *rig) {
	intact := r.mark()
	pod, err := r.KV.Get(t.Context(), r.Key("pods/shop/web"))
	must(t, err)
	future := kubetest.Envelope("future.k8s.io/v1", "Future", []byte("\n\x09\n\x01f\x1a\x04shop"))
	for key, value := range map[string]string{
		"pods/shop/web": string(pod.Kvs[0].Value[:500]), "futures/shop/f": string(future),
		"secrets/vault/s":     "k8s:enc:kms:v2:vault:data",
		"example.com/ips/old": `{"apiVersion":"example.com/v1alpha1","kind":"IP","metadata":{"name":"old"}}`,
	} {
		_, err := r.KV.Put(t.Context(), r.Key(key), value)
		must(t, err)
	}
	r.mark()
	diffRun(r, 0, "get -n shop").has("pod/web .* malformed", "future.future.k8s.io/f", "service/web NodePort")
	half := diffRun(r, 3, "get po,svc -n shop -o yaml").has("kind: RawObject", "kind: Service",
		"pods/web -n shop: malformed", "1 object cannot be read")
	_, hint, _ := strings.Cut(half.stderr, "may be intact: steward ")
	r.mustSteward(strings.Fields(hint)...)
	diffRun(r, 0, "get po/web -n shop -o yaml %s", toRevision(intact)).has("kind: Pod")
	diffRun(r, 0, "get futures/f -n shop -o json").has("kind.*RawObject",
		"cannot decode Future of future.k8s.io", regexp.QuoteMeta(base64.StdEncoding.EncodeToString(future)))
	diffRun(r, 0, "get ip/old -o yaml").has("kind: IP", "stored as v1alpha1, which the CRD no longer defines")
	diffRun(r, 3, "get secrets -n vault -o json").has(`\(KMS\) "vault"`, "hint: only an API server")
}

func getKeys(t *testing.T, r *rig) {
	const get = "get secret,cm,wd -n shop --encryption-config="
	password := base64.StdEncoding.EncodeToString([]byte("hunter2"))
	diffRun(r, 0, get).has("db .* needs aescbc:cbc", "web .* needs aesgcm:gcm", "w .* needs secretbox:box")
	diffRun(r, 3, get+" -o yaml").has(`aescbc key "cbc", which was not found`, "3 objects cannot be read",
		"hint: pass an EncryptionConfiguration that has the key")

	wrong := strings.NewReplacer("MDEy", "AAAA", "ZmVk", "AAAA", "c2Vj", "AAAA").Replace(getEncryption)
	file := filepath.Join(t.TempDir(), "wrong.yaml")
	must(t, os.WriteFile(file, []byte(wrong), 0o600))
	diffRun(r, 3, get+"%s -o yaml", file).has("no key of that name decrypts it", "3 objects cannot be read")
	diffRun(r, 2, get+"%s", r.config).has("not an EncryptionConfiguration")

	// Only an earlier version of the node kit has the right keys.
	master := repotest.NewHost(t, "master-0")
	old := storeKitWithFile(r, master, "--encryption-provider-config", getEncryption)
	storeKitWithFile(r, master, "--encryption-provider-config", wrong)
	diffRun(r, 3, get+" -o yaml").has("warning: cannot search node kit", "3 objects cannot be read")
	stdout, stderr, _ := r.steward("kube", "get", "secret,cm,wd", "-n", "shop", "-o", "yaml",
		"--trust", master.Pin().String())
	diffOutput{t: t, stdout: stdout, stderr: stderr}.has(password, "kind: Widget", "kind: ConfigMap",
		fmt.Sprintf("using the encryption keys of node kit %s of master-0", old.ID))
}
