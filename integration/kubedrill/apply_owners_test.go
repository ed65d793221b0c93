package kubedrill

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
)

// A graphKind is a kind of object in a random graph of owners. NAME in its fields is the object's name.
type graphKind struct{ version, kind, fields string }

const graphWorkload = `spec: {selector: {matchLabels: {app: NAME}},
  template: {metadata: {labels: {app: NAME}}, spec: {containers: [{name: a, image: a}]}}}`

var graphKinds = []graphKind{
	{"apply.example/v1", "Gadget", "spec: {size: 1}"},
	{"apps/v1", "Deployment", graphWorkload},
	{"apps/v1", "StatefulSet", graphWorkload},
	{"v1", "ConfigMap", "data: {a: NAME}"},
	{"v1", "Secret", "stringData: {a: hunter-NAME}"},
	{"v1", "Service", "spec: {clusterIP: None, selector: {app: NAME}}"},
	{"v1", "ServiceAccount", "automountServiceAccountToken: false"},
}

// A graphNode is an object with the fate that the test expects, by a rule of its own.
type graphNode struct {
	graphKind
	namespace, name string
	// controller and owner may be nil.
	controller, owner *graphNode
	// revived is the name under which the test's operator creates the object again, or "".
	revived string
	before  *controlplane.Object
}

func (n *graphNode) resource() string { return strings.ToLower(n.kind) + "s" }

func (n *graphNode) collection() string {
	return strings.Replace("/apis/"+n.version, "/apis/v1", "/api/v1", 1) + "/namespaces/" + n.namespace + "/" + n.resource()
}

func (n *graphNode) path() string { return n.collection() + "/" + n.name }

func (n *graphNode) isData() bool { return n.kind == "Secret" || n.kind == "ConfigMap" }

func (n *graphNode) isOperated() bool {
	return n.controller != nil && n.controller.kind == "Gadget" && !n.isData()
}

func (n *graphNode) isMissing() bool { return n.isOperated() && n.revived == "" }

func (n *graphNode) create(r *rig, name string, owners ...*graphNode) *controlplane.Object {
	var refs []string
	for _, o := range owners {
		if o != nil {
			refs = append(refs, fmt.Sprintf("{apiVersion: %s, kind: %s, name: %s, uid: %q, controller: %t}",
				o.version, o.kind, o.name, r.Await(r.t, o.path(), nil).GetUID(), o == n.controller))
		}
	}
	return r.Create(r.t, n.collection(), fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {name: %s, ownerReferences: [%s]}, %s}",
		n.version, n.kind, name, strings.Join(refs, ", "), strings.ReplaceAll(n.fields, "NAME", name)))
}

// randomGraph returns objects whose owners come before them. All descend from the first two.
func randomGraph(random *rand.Rand, namespace string) (nodes []*graphNode) {
	for i := range 24 {
		n := &graphNode{namespace: namespace, name: fmt.Sprintf("n%02d", i), graphKind: graphKinds[i%2]}
		if i >= 2 {
			n.graphKind = graphKinds[max(0, random.IntN(len(graphKinds)+2)-2)] // favors custom resources
			n.controller = nodes[random.IntN(1+random.IntN(i))]
			switch other := nodes[random.IntN(i)]; {
			case random.IntN(6) == 0:
				n.controller, n.owner = nil, other
			case random.IntN(4) == 0 && other != n.controller && !n.isOperated():
				n.owner = other
			}
		}
		if n.isOperated() && !n.controller.isMissing() && random.IntN(2) == 0 {
			n.revived = n.name
		}
		nodes = append(nodes, n)
	}
	// An object gets a new name only where its successor is unambiguous.
	for _, n := range nodes {
		if n.revived != "" && !slices.ContainsFunc(nodes, func(o *graphNode) bool {
			return o.controller == n || o.owner == n ||
				o.controller == n.controller && o.kind == n.kind && o != n
		}) {
			n.revived += "-new"
		}
	}
	return nodes
}

// applyGraphs deletes random graphs of owners, in turn with their namespace and through their roots. The
// operator creates only some of its objects again. apply and verify must name exactly the others.
func applyGraphs(t *testing.T, r *rig) {
	seed, rounds := lab.Seed(t), 2
	if lab.Soaking() {
		rounds = 8
	}
	for i := range rounds {
		r.run(fmt.Sprint(i), func(t *testing.T, r *rig) {
			if !lab.Soaking() {
				t.Parallel()
			}
			applyGraph(r, randomGraph(rand.New(rand.NewPCG(seed, uint64(i))), fmt.Sprint("graph", i)), i%2 == 0)
		})
	}
}

func applyGraph(r *rig, nodes []*graphNode, whole bool) {
	t, namespace := r.t, nodes[0].namespace
	home, args := applyFill(r, namespace, ""), "--yes -n "+namespace
	var missing []string
	for _, n := range nodes {
		if n.before = n.create(r, n.name, n.controller, n.owner); n.isMissing() {
			missing = append(missing, n.name)
		}
	}
	graphAwaitPods(r, nodes)
	before := r.mark()
	if whole {
		applyRemove(r, home)
	} else {
		args += " gadget/n00 deploy/n01"
		applyRemove(r, nodes[0].path(), nodes[1].path())
	}
	for _, n := range nodes {
		r.AwaitGone(t, n.path())
	}

	first := applyAt(r, 0, before, args+" --wait 0")
	for _, n := range nodes {
		if n.isOperated() {
			first.has(`left out \S+/` + n.name + " -n " + namespace + " controlled by Gadget")
			applyWantsNone(r, n.path())
		} else if n.isData() && n.controller != nil && n.controller.kind == "Gadget" && !n.controller.isOperated() {
			applyWantsOrder(r, n.resource()+"/"+namespace+"/"+n.name, "apply.example/gadgets/"+namespace+"/"+n.controller.name)
		}
		if n.revived != "" {
			n.create(r, n.revived, n.controller)
			n.name = n.revived
		}
	}
	graphAwaitPods(r, slices.DeleteFunc(slices.Clone(nodes), (*graphNode).isMissing))

	var named, rest []string
	for _, o := range applyAt(r, 3*min(1, len(missing)), before, args+" --wait 1ms -o json").answer().Objects {
		if o.Outcome == "missing" {
			named, rest = append(named, o.Object.Name), append(rest, o.Object.Type()+"/"+o.Object.Name)
			if !strings.Contains(o.Next, "apply "+o.Object.String()) {
				t.Errorf("%s: the command is %q", o.Object, o.Next)
			}
		}
	}
	if slices.Sort(named); !slices.Equal(named, missing) {
		t.Errorf("apply misses %v, want %v", named, missing)
	}
	blamed := graphVerify(r, before, namespace)
	for _, n := range nodes {
		// A missing owner may stand for its dependents.
		got := slices.Contains(blamed["object-missing"], n.before.GetName())
		if got != n.isMissing() && (got || !n.controller.isMissing()) {
			t.Errorf("verify misses %v; wrong about %s %s", blamed, n.kind, n.name)
		}
	}

	if len(rest) > 0 {
		applyAt(r, 0, before, "--yes -n "+namespace+" "+strings.Join(rest, " "))
	}
	for _, n := range nodes {
		if n.isData() {
			applyWants(r, n.path(), "data.a", controlplane.Field(n.before, "data.a"))
		}
		for _, o := range []*graphNode{n.controller, n.owner} {
			if o != nil {
				applyWants(r, n.path(), "metadata.ownerReferences."+o.name+".uid", string(r.Get(t, o.path()).GetUID()))
			}
		}
	}
	if blamed := graphVerify(r, before, namespace); len(blamed) > 0 {
		t.Errorf("all is back, but verify reports %v", blamed)
	}
}

func graphAwaitPods(r *rig, nodes []*graphNode) {
	for _, n := range nodes {
		if n.fields == graphWorkload {
			r.AwaitField(r.t, n.path(), "status.availableReplicas", 1)
		}
	}
}

// graphVerify returns the names of a namespace's objects that `kube verify` objects to, by check.
func graphVerify(r *rig, before int64, namespace string) map[string][]string {
	w := watchVerify(r, toRevision(before), "--wait=0")
	if w.exitCode(); len(w.result.Findings) == 0 {
		w.fatalf("no result")
	}
	blamed := map[string][]string{}
	for _, f := range w.result.Findings {
		if f.Object.Namespace == namespace && f.State.Blocks() && strings.HasPrefix(f.Check, "object-") {
			r.t.Log(describeFinding(f))
			blamed[f.Check] = append(blamed[f.Check], f.Object.Name)
		}
	}
	return blamed
}

// applyWantsOrder checks that one key below the prefix was created before another.
func applyWantsOrder(r *rig, first, second string) {
	r.t.Helper()
	created := func(key string) int64 {
		got, err := r.KV.Get(r.t.Context(), r.Key(key))
		if must(r.t, err); len(got.Kvs) == 0 {
			r.t.Fatalf("%s does not exist", key)
		}
		return got.Kvs[0].CreateRevision
	}
	if created(first) > created(second) {
		r.t.Errorf("%s was created after %s", first, second)
	}
}

// applyOperator has a cluster-scoped owner, whose operator acts while the command waits.
func applyOperator(t *testing.T, r *rig) {
	const tenant, gadget = "/apis/apply.example/v1/tenants/t", "/apis/apply.example/v1/namespaces/operator/gadgets/g"
	const tenantText = "{apiVersion: apply.example/v1, kind: Tenant, metadata: {name: t}}"
	home := applyFill(r, "operator", applyOpenCRD("apply.example", "Tenant", "Cluster", true)+tenantText)
	own := func(version, kind, name, by string) {
		o := r.Get(t, by)
		r.ApplyIn(t, "operator", fmt.Sprintf(`{apiVersion: %s, kind: %s, metadata: {name: %s, ownerReferences:
  [{apiVersion: apply.example/v1, kind: %s, name: %s, uid: %q, controller: true}]}}`,
			version, kind, name, o.GetKind(), o.GetName(), o.GetUID()))
	}
	own("apply.example/v1", "Gadget", "g", tenant)
	own("v1", "Secret", "ca", gadget)
	own("v1", "ServiceAccount", "worker-a", gadget)
	before := r.mark()
	r.Patch(t, home+"/secrets/ca?fieldManager=operator", "stringData: {a: hunter-renewed}")
	applyAt(r, 0, before, "-n operator").has("secrets/ca -n operator exists, and is kept up to date").lacks("kube apply")

	applyRemove(r, home+"/secrets/ca", home+"/serviceaccounts/worker-a", gadget, tenant)
	applyAt(r, 3, before, "-n operator").fits().has("Tenant t does not exist, and is not selected", "2 objects are missing")
	s := applyOnTerminal(r, before, "tenant/t --yes")
	s.await("has not reappeared")
	applyWantsOrder(r, "secrets/operator/ca", "apply.example/tenants/t")
	own("apply.example/v1", "Gadget", "g", tenant)
	own("v1", "ServiceAccount", "worker-b", gadget)
	s.await("replaced by worker-b")
	s.ends(true, "4 of 4 objects converged")
	applyWants(r, home+"/secrets/ca", "metadata.ownerReferences.g.uid", string(r.Get(t, gadget).GetUID()))
}
