package apply

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"etcd-steward/integration/kubetest"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/prepare"
)

// readItems returns what a backup alone decides.
func readItems(t *testing.T, s *kubetest.Store, q kube.Query) []*Item {
	t.Helper()
	p := newPlanner(Options{
		Backup: s.Reader(t.Context()), Query: q,
		Command: func(string, kube.Ref) hint.Text { return hint.Text{} },
	})
	if err := p.readSelection(t.Context()); err != nil {
		t.Fatal(err)
	}
	return p.Items
}

func TestForgedObjectsAreBlocked(t *testing.T) {
	const pod = "apiVersion: v1, kind: Pod, metadata: "
	const binding = "apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding"
	for _, c := range []struct{ key, fields, reason string }{
		{"clusterrolebindings/shop/a", binding + ", metadata: {name: a, namespace: shop}", "scope"},
		{"secrets/a", "apiVersion: v1, kind: Secret, metadata: {name: a}", "scope"},
		{"pods/shop/a/exec", pod + "{name: a/exec, namespace: shop}", "invalid"},
		{"pods/../a", pod + "{name: a, namespace: ..}", "invalid"},
		{"pods/shop/a", pod + "{name: a, namespace: bank}", "name does not match"},
		{"pods/shop/a", binding + ", metadata: {name: a, namespace: shop}", "kind does not match"},
	} {
		s := kubetest.New(kubetest.System)
		s.Put("/registry/"+c.key, kubetest.Value(kubetest.Parse("{" + c.fields + "}")[0]))
		got := (&Plan{Items: readItems(t, s, kube.Query{})}).With(Blocked)
		if len(got) != 1 || !strings.Contains(got[0].Reason, c.reason) {
			t.Errorf("%s is not blocked for %q", c.key, c.reason)
		}
	}
}

func TestOperatorsObjectsComeBackOnlyByName(t *testing.T) {
	s := kubetest.New(kubetest.System, `{apiVersion: v1, kind: Pod, metadata: {name: a, namespace: shop,
  ownerReferences: [{apiVersion: example.com/v1, kind: Widget, name: w, controller: true}]}}`)
	if it := readItems(t, s, kube.Query{Namespace: "shop"})[0]; it.Action != LeftOut || it.Routine {
		t.Errorf("with its namespace: %+v", it)
	}
	if it := readItems(t, s, kube.Query{Namespace: "shop", Name: "a"})[0]; it.Action != undecided {
		t.Errorf("by name: %+v", it)
	}
}

// TestStoredCRDIsSentAsV1: etcd has CRDs in v1beta1, which no API server serves.
func TestStoredCRDIsSentAsV1(t *testing.T) {
	s := kubetest.New(kubetest.System, `
apiVersion: apiextensions.k8s.io/v1beta1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  {group: example.com, version: v1, scope: Namespaced, names: {plural: widgets, kind: Widget},
   subresources: {status: {}}, validation: {openAPIV3Schema: {type: object}}}`)
	it := readItems(t, s, kube.Query{Types: []kube.Type{definitions}})[0]
	if it.want.GetAPIVersion() != "apiextensions.k8s.io/v1" || it.of.Version != "v1" ||
		prepare.ServedVersion(it.want, "v1") != "v1" || prepare.HasPlainStatus(it.want, "v1") {
		t.Errorf("got %v", it.want)
	}
}

func TestRejectionsHideSecrets(t *testing.T) {
	// The values are "hunter" and "hunter-two\n".
	it := &Item{Object: kube.Ref{Resource: "secrets"}, want: kubetest.Parse(
		"{apiVersion: v1, kind: Secret, data: {a: aHVudGVy, b: aHVudGVyLXR3bwo=}}")[0]}
	const withheld = " denied the request; --show-secrets shows why"
	for text, want := range map[string]string{
		"bad: hunter-two, hunter, aHVudGVy":                     "bad: (hidden), (hidden), (hidden)",
		`admission webhook "w" denied the request: "hunt" ...`:  `admission webhook "w"` + withheld,
		"policy 'p' with binding 'b' denied request: HUNTER-TW": "policy 'p' with binding 'b'" + withheld,
	} {
		if got := (&Plan{}).rejectionText(it, errors.New(text)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		showing := &Plan{Options: Options{ShowSecrets: true}}
		if got := showing.rejectionText(it, errors.New(text)); got != text {
			t.Errorf("with ShowSecrets: got %q", got)
		}
	}
}

func TestDeletionIsAdvisedOnlyForImmutableFields(t *testing.T) {
	path := field.NewPath("spec")
	fixed, wrong := field.Invalid(path, 1, "field is immutable"), field.Invalid(path, 1, "must be even")
	for _, c := range []struct {
		causes field.ErrorList
		want   bool
	}{
		{field.ErrorList{fixed}, true},
		{field.ErrorList{wrong}, false},
		{field.ErrorList{fixed, wrong}, false},
	} {
		if err := apierrors.NewInvalid(schema.GroupKind{}, "a", c.causes); isImmutable(err) != c.want {
			t.Errorf("%v: want %t", err, c.want)
		}
	}
}

func TestDropRejectedAddress(t *testing.T) {
	ports := field.NewPath("spec", "ports")
	for _, c := range []struct {
		path          *field.Path
		message, left string
	}{
		{ports.Index(0).Child("nodePort"), "provided port is already allocated", "cluster IP 10.0.0.1"},
		{ports.Index(0).Child("nodePort"), "provided port is not in the valid range", "cluster IP 10.0.0.1"},
		{field.NewPath("spec", "clusterIPs"), "failed to allocate IP 10.0.0.1", "node port 30001"},
		{field.NewPath("spec", "clusterIPs"), "must be a valid IP", "cluster IP 10.0.0.1node port 30001"},
	} {
		it := &Item{want: kubetest.Parse(
			"{apiVersion: v1, kind: Service, spec: {clusterIPs: [10.0.0.1], ports: [{nodePort: 30001}]}}")[0]}
		dropped, left := dropRejectedAddress(it, apierrors.NewInvalid(schema.GroupKind{}, "a",
			field.ErrorList{field.Invalid(c.path, 1, c.message)})), ""
		for _, a := range prepare.Addresses(it.want) {
			left += a.Name
		}
		if left != c.left || dropped != (len(it.Notes) == 1) {
			t.Errorf("%s: left %q, notes %q", c.message, left, it.Notes)
		}
	}
}

func TestExpandRules(t *testing.T) {
	role := kubetest.Parse(`{apiVersion: v1, kind: Role, rules: [
  {apiGroups: [apps], resources: [deployments/scale], verbs: [get, patch], resourceNames: [a]},
  {apiGroups: [""], resources: [pods, secrets], verbs: [list]}, {apiGroups: [""], resources: [pods]}]}`)[0]
	const want = "[get deployments.apps/scale a in namespace shop patch deployments.apps/scale a in " +
		"namespace shop list pods in namespace shop list secrets in namespace shop]"
	if got := fmt.Sprint(expandRules(role, "shop")); got != want {
		t.Errorf("got %s", got)
	}
	huge := kubetest.Parse(fmt.Sprintf("{apiVersion: v1, kind: Role, rules: [{apiGroups: [%s], "+
		"resources: [%[1]s], verbs: [%[1]s]}]}", strings.Repeat("a,", 500)))[0]
	if got := len(expandRules(huge, "shop")); got != maxGranted {
		t.Errorf("%d questions about one role", got)
	}
}

func TestPrintable(t *testing.T) {
	got := printable("a\n\x1b[2J" + strings.Repeat("é", 1000) + " cause")
	if len(got) > 600 || strings.ContainsAny(got, "\n\x1b") || !strings.HasSuffix(got, " cause") {
		t.Errorf("got %q", got)
	}
}

func TestUndecodableObjectsAreLeftOutByTheirMetadata(t *testing.T) {
	s := kubetest.New(kubetest.System)
	s.Put("/registry/pods/shop/a", []byte(`{"apiVersion":"v1","kind":"Pod","spec":7,"metadata":{"name":"a",
"namespace":"shop","ownerReferences":[{"apiVersion":"apps/v1","kind":"ReplicaSet","name":"r","controller":true}]}}`))
	for name, want := range map[string]Action{"": LeftOut, "a": Blocked} {
		if it := readItems(t, s, kube.Query{Namespace: "shop", Name: name})[0]; it.Action != want {
			t.Errorf("name %q: %s (%s), want %s", name, it.Action, it.Reason, want)
		}
	}
}

func TestLocksOfReplacedPodsAreLeftOut(t *testing.T) {
	const owned = "namespace: shop, ownerReferences: [{apiVersion: v1, kind: Pod, name: p, uid: p}]}"
	s := kubetest.New(kubetest.System, `{apiVersion: v1, kind: Pod, metadata: {name: p, namespace: shop, uid: p,
  ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: r, controller: true}]}}`,
		"{apiVersion: v1, kind: ConfigMap, metadata: {name: lock, "+owned+"}",
		"{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, "+owned+", data: {a: b}}")
	p := newPlanner(Options{Command: func(string, kube.Ref) hint.Text { return hint.Text{} }})
	for _, it := range readItems(t, s, kube.Query{Namespace: "shop"}) {
		p.addItem(it).replaced = true
	}
	err := p.omitPodRecords(t.Context())
	if left := p.With(undecided); err != nil || len(left) != 1 || left[0].Object.Name != "settings" {
		t.Errorf("%d objects come back, %v", len(left), err)
	}
}
