package diff

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"

	"etcd-steward/integration/lab"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func parsed(t *testing.T, text string) *unstructured.Unstructured {
	t.Helper()
	u := &unstructured.Unstructured{}
	must(t, yaml.Unmarshal([]byte(text), &u.Object))
	return u
}

func fieldLines(fields []Field) string {
	var lines []string
	for _, f := range fields {
		lines = append(lines, f.String())
	}
	return strings.Join(lines, "; ")
}

func TestFields(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"a: 1", "a: 1.0", ""},
		{"a: 1", `a: "1"`, `a: 1 -> "1"`},
		{"a: false", "b: 0", "a: false -> (none); b: (none) -> 0"},
		{"{a: null, b: []}", "{}", ""},
		{"{}", "metadata: {labels: {}}", ""},
		{"spec: {}", "spec: {selector: {}}", "spec.selector: (none) -> {}"},
		{"{}", "metadata: {labels: {a.io/b: c}}", `metadata.labels["a.io/b"]: (none) -> "c"`},
		{`"\e": "\e"`, "{}", `["\x1b"]: "\u001b" -> (none)`},
		{"a: {b: 1}", "a: [1]", `a: {"b":1} -> [1]`},

		{"args: [a, b]", "args: [b, a]", `args: ["a","b"] -> ["b","a"]`},
		{"metadata: {finalizers: [a, b]}", "metadata: {finalizers: [b, a]}", ""},
		{
			"l: [{name: a, v: 1}]", "l: [{name: b}, {name: a, v: 2}]",
			`l[name=b]: (none) -> {"name":"b"}; l[name=a].v: 1 -> 2`,
		},
		{"l: [{name: a}, {name: b}]", "l: [{name: b}, {name: a}]", `l[*].name: ["a","b"] -> ["b","a"]`},
		{
			"l: [{name: a, mountPath: /a}, {name: a, mountPath: /b}]", "l: [{name: a, mountPath: /b}]",
			`l[mountPath=/a]: {"mountPath":"/a","name":"a"} -> (none)`,
		},
		{"l: [{port: 53}, {port: 53, v: 2}]", "l: [{port: 53}, {port: 53, v: 3}]", "l[1].v: 2 -> 3"},
		{"l: [{v: 1}, {v: 2}]", "l: [{v: 0}, {v: 1}, {v: 2}]", `l[0]: (none) -> {"v":0}`},
		{"l: [{v: 1}, {v: 2}]", "l: [{v: 1}, {v: 3}, {v: 2}]", `l[1]: (none) -> {"v":3}`},

		// Only the object's own status and metadata are noise.
		{"spec: {status: a, uid: a}", "spec: {status: b}", `spec.status: "a" -> "b"; spec.uid: "a" -> (none)`},
		{"spec: {volumeClaimTemplates: [{}]}", "spec: {volumeClaimTemplates: [{kind: K, status: s}]}", ""},
		{"{}", "metadata: {deletionTimestamp: t}", `metadata.deletionTimestamp: (none) -> "t"`},
	} {
		if got := fieldLines(Fields(parsed(t, c.before), parsed(t, c.after), Options{})); got != c.want {
			t.Errorf("%s to %s:\ngot  %s\nwant %s", c.before, c.after, got, c.want)
		}
	}
}

func TestNoise(t *testing.T) {
	const text = `{apiVersion: N, status: {a: N}, metadata: {uid: N, resourceVersion: N, generation: N,
  creationTimestamp: N, managedFields: [{manager: m, time: N}], annotations: {` + lastApplied + `: N}}}`
	a, b := parsed(t, strings.ReplaceAll(text, "N", "1")), parsed(t, strings.ReplaceAll(text, "N", "2"))
	for o, want := range map[Options]int{{}: 0, {Status: true}: 1, {Metadata: true}: 7} {
		if got := Fields(a, b, o); len(got) != want {
			t.Errorf("%+v: got %s, want %d fields", o, fieldLines(got), want)
		}
	}
}

func TestSecretsAreHidden(t *testing.T) {
	secret := parsed(t, `{kind: Secret, type: Opaque, data: {a: hunter2}, stringData: {a: hunter2},
  metadata: {labels: {app: web}, annotations: {owner: me, kapp.k14s.io/original: '{"a":"hunter2"}',
    `+lastApplied+`: '{"a":"hunter2"}', token: `+strings.Repeat("hunter2", 20)+`}}}`)
	odd := parsed(t, "{kind: Secret, metadata: 1, data: 1}")
	for _, other := range []*unstructured.Unstructured{nil, odd} {
		got := fmt.Sprint(Fields(other, secret, Options{Metadata: true}), Fields(secret, other, Options{}))
		if strings.Contains(got, "hunter2") || !strings.Contains(got, "Opaque") {
			t.Errorf("got %s", got)
		}
	}
	got := fieldLines(Fields(nil, secret, Options{}))
	for _, want := range []string{"data.a: (none) -> (hidden)", `owner: (none) -> "me"`, `app: (none) -> "web"`} {
		if !strings.Contains(got, want) {
			t.Errorf("%s lacks %s", got, want)
		}
	}
	if got := fieldLines(Fields(nil, secret, Options{Secrets: true})); strings.Contains(got, Hidden) {
		t.Errorf("got %s", got)
	}
}

func TestLongValues(t *testing.T) {
	same := strings.Repeat("é", 500)
	f := Field{Path: "a", Before: same + "old" + same, After: same + "new" + same}
	got := f.String()
	if len(got) > 250 || !strings.Contains(got, "éoldé") || !strings.Contains(got, "énewé") ||
		strings.Contains(got, "?") || strings.Count(f.Full(), same) != 4 {
		t.Errorf("got %s", got)
	}
	d := &Object{Fields: make([]Field, fieldsShown+3)}
	if !strings.Contains(d.Details(false), "and 3 more") ||
		strings.Count(d.Details(true), "\n") != len(d.Fields) {
		t.Errorf("got %s", d.Details(false))
	}
}

// randomValue has few names and values, so that two results often share some. It has no null and no empty
// list, which count as absent.
func randomValue(r *rand.Rand, depth int) any {
	switch kind := r.IntN(3); {
	case depth == 0 || kind == 0:
		return []any{"a", "b", int64(0), false}[r.IntN(4)]
	case kind == 1:
		list := make([]any, 1+r.IntN(3))
		for i := range list {
			list[i] = randomMap(r, depth-1)
		}
		return list
	}
	return randomMap(r, depth-1)
}

func randomMap(r *rand.Rand, depth int) map[string]any {
	m := map[string]any{}
	for range r.IntN(3) {
		m[[]string{"name", "port", "x"}[r.IntN(3)]] = randomValue(r, depth)
	}
	return m
}

// TestNoDifferenceIsMissed: two objects have differing fields if and only if they differ.
func TestNoDifferenceIsMissed(t *testing.T) {
	r := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range 20_000 {
		a := &unstructured.Unstructured{Object: map[string]any{"x": randomValue(r, 3)}}
		b := a.DeepCopy()
		for m := b.Object; m != nil; { // change one value at a random depth
			inner := m["x"]
			if list, ok := inner.([]any); ok {
				r.Shuffle(len(list), reflect.Swapper(list))
				inner = list[0]
			}
			next, _ := inner.(map[string]any)
			if next == nil || r.IntN(4) == 0 {
				m["x"], next = randomValue(r, 2), nil
			}
			m = next
		}
		copyA, copyB := a.DeepCopy(), b.DeepCopy()
		there, back, same := Fields(a, b, Options{}), Fields(b, a, Options{}), reflect.DeepEqual(a, b)
		if (len(there) == 0) != same || len(there) != len(back) {
			t.Fatalf("%v to %v: got %s, and back %s", a, b, fieldLines(there), fieldLines(back))
		}
		if !reflect.DeepEqual(a, copyA) || !reflect.DeepEqual(b, copyB) {
			t.Fatalf("%v or %v was modified", copyA, copyB)
		}
	}
}

func TestManagers(t *testing.T) {
	const object = `
metadata:
  labels: {app: web, team: a}
  finalizers: [first, second]
  managedFields:
  - manager: helm
    fieldsV1:
      f:metadata: {f:labels: {.: {}, f:app: {}}, f:finalizers: {.: {}, 'v:"first"': {}}}
      f:spec:
        f:selector: {}
        f:paused: {}
        f:containers: {'k:{"name":"web"}': {.: {}, f:name: {}, f:args: {}}}
  - manager: "label\e"
    fieldsV1: {f:metadata: {f:labels: {f:team: {}}}}
  - manager: operator
    fieldsV1: {f:metadata: {f:finalizers: {'v:"second"': {}}}, f:spec: {f:paused: {}}}
  - manager: set-image
    fieldsV1: {f:spec: {f:containers: {'k:{"name":"web"}': {f:image: {}}}}}
  - manager: malformed
    fieldsV1: {"k:": 1}
spec: {paused: true, selector: {a: old}, containers: [{name: web, image: v2, args: [x]}]}`
	for _, c := range []struct{ now, before, want string }{
		{"image: v2", "image: v1", "set-image"},
		{"args: [x]", "args: [z]", "helm"},
		{"team: a", "team: b", "label?"},
		{"[first, second]", "[first]", "operator"},
		{"paused: true", "paused: false", "helm operator"},
		{"a: old", "a: older", "helm"}, // the selector is atomic
		{"a: old", "a: old, removed: x", ""},
		{"team: a", "team: a, removed: x", ""},
	} {
		after := parsed(t, object)
		fields := Fields(parsed(t, strings.Replace(object, c.now, c.before, 1)), after, Options{})
		if got := strings.Join(Managers(after, fields), " "); got != c.want || len(fields) != 1 {
			t.Errorf("%s: got %q, want %q", fieldLines(fields), got, c.want)
		}
	}
}
