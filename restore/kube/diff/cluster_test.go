package diff

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

// document returns the object "a" in the namespace "shop". Kinds without a group are of the core group.
func document(kind, metadata, rest string) string {
	apiVersion := "v1"
	if i := strings.LastIndex(kind, "/"); i >= 0 {
		apiVersion, kind = kind[:i], kind[i+1:]
	}
	return fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata: {name: a, namespace: shop, %s}\n%s\n",
		apiVersion, kind, metadata, rest)
}

func oneLine(o *Object) string {
	return strings.Join(strings.Fields(o.Title()+" "+o.Details(false)), " ")
}

func compared(t *testing.T, c *Comparison, before, after *kubetest.Store) string {
	t.Helper()
	var readers [2]*kube.Reader
	for i, s := range []*kubetest.Store{before, after} {
		r, err := kube.Open(t.Context(), s.Source, kube.Options{Keys: kubetest.Keys("aescbc:a", "aesgcm:b")})
		must(t, err)
		readers[i] = r
	}
	var found []*Object // printed afterwards: they must stay valid
	c.Each = func(o *Object) error {
		found = append(found, o)
		return nil
	}
	must(t, c.Stored(t.Context(), readers[0], readers[1]))
	var lines []string
	for _, o := range found {
		lines = append(lines, oneLine(o))
	}
	return strings.Join(lines, "\n")
}

func TestChanges(t *testing.T) {
	const (
		cm, widget = "ConfigMap", "example.com/v1/Widget"
		first      = "uid: u, generation: 1, managedFields: [{manager: m, fieldsV1: {f:spec: {f:size: {}}}}]"
	)
	second := strings.Replace(first, "1", "2", 1)
	for name, c := range map[string]struct{ before, after, want string }{
		"added":     {"", document(cm, "", ""), "added configmaps/a -n shop"},
		"removed":   {document(cm, "", ""), "", "removed configmaps/a -n shop"},
		"rewritten": {document(cm, "", ""), document(cm, "resourceVersion: '9'", ""), ""},
		"moved":     {document(cm, "uid: u", ""), document(cm, "uid: v", ""), "moved configmaps/a -n shop"},
		"status":    {document("Pod", "", ""), document("Pod", "", "status: {phase: Failed}"), ""},
		"revision repeats after a restore": {
			document(cm, "", "data: {k: a}"), document(cm, "", "data: {k: b}"),
			`changed configmaps/a -n shop data.k: "a" -> "b"`,
		},
		"default of a newer CRD": {
			document(widget, first, "spec: {size: 1}"),
			document(widget, first, "spec: {size: 1, color: red}"), "",
		},
		"field without a manager": {
			document(widget, first, "spec: {size: 1}"),
			document(widget, second, "spec: {size: 1, color: red}"),
			`changed widgets.example.com/a -n shop spec.color: (none) -> "red"`,
		},
		"generation repeats after a restore": {
			document(widget, first, ""), document(widget, first, "spec: {size: 1}"),
			"changed widgets.example.com/a -n shop (by m) spec.size: (none) -> 1",
		},
		"bound": {
			document("Pod", first, ""), document("Pod", first, "spec: {nodeName: n1}"),
			`changed pods/a -n shop spec.nodeName: (none) -> "n1"`,
		},
		"other version": {
			document(widget, "", "a: 1"), document("example.com/v2/Widget", "", "a: 2"),
			"changed widgets.example.com/a -n shop note: example.com/v1 is compared with example.com/v2 " +
				"without conversion a: 1 -> 2",
		},
	} {
		before, after := kubetest.New(kubetest.System, c.before), kubetest.New(kubetest.System, c.after)
		if got := compared(t, &Comparison{}, before, after); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", name, got, c.want)
		}
	}
}

// TestOrder has enough objects for several batches. The first 100 do not differ.
func TestOrder(t *testing.T) {
	const n = (maxRunning + 2) * maxPairs
	before, after := kubetest.New(), kubetest.New()
	for key, value := range kubetest.Many(n, 0) {
		before.Put(key, value)
	}
	for key, value := range kubetest.Many(n, 1) {
		after.Put(key, value)
	}
	for key, value := range kubetest.Many(100, 0) {
		after.Put(key, value)
	}
	r, last := after.Reader(t.Context()), ""
	c := &Comparison{Events: true, Each: func(o *Object) error {
		if r.Key(o.Ref) <= last || len(o.Fields) != 1 || len(o.Managers) != 1 {
			t.Errorf("got %s after %s", oneLine(o), last)
		}
		last = r.Key(o.Ref)
		return nil
	}}
	must(t, c.Stored(t.Context(), before.Reader(t.Context()), r))
	if got := c.Summary(); got.Compared != n+1 || got.Total != (Counts{Changed: n - 100}) {
		t.Errorf("got %+v", got)
	}
	c = &Comparison{Each: func(*Object) error { return io.ErrClosedPipe }}
	if err := c.Stored(t.Context(), before.Reader(t.Context()), r); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v", err)
	}
}

// TestUnreadable: an object that cannot be decoded is equal only if its bytes are.
func TestUnreadable(t *testing.T) {
	const key, unreadable = "/registry/secrets/shop/a", "unreadable secrets/a -n shop note: "
	plain := kubetest.Value(kubetest.Parse(document("Secret", "uid: u", "data: {k: YQ==}"))[0])
	with := func(name string) []byte { return kubetest.Encrypt(name, key, plain) }
	lost := with("aesgcm:lost")
	future := kubetest.Envelope("v2", "Secret", []byte("\n\x09\n\x01a\x1a\x04shop"))
	for _, c := range []struct {
		before, after []byte
		want          string
	}{
		{plain, with("aescbc:a"), ""},
		{with("aescbc:a"), with("aesgcm:b"), ""},
		{lost, lost, ""},
		{lost, with("aesgcm:lost"), unreadable + `encrypted with aesgcm key "lost", which was not found`},
		{plain, plain[:30], unreadable + "malformed: truncated or invalid protobuf"},
		{future, plain, unreadable + "unknown type: this version of steward cannot decode Secret of v2"},
	} {
		before, after := kubetest.New(kubetest.System), kubetest.New(kubetest.System)
		before.Put(key, c.before)
		after.Put(key, c.before)
		after.Put(key, c.after)
		if got := compared(t, &Comparison{}, before, after); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

func TestSelection(t *testing.T) {
	state := func(label string) *kubetest.Store {
		s := kubetest.New(kubetest.System)
		for _, kind := range []string{"ConfigMap", "Event", "coordination.k8s.io/v1/Lease"} {
			s.Apply(document(kind, "labels: {app: "+label+"}", ""))
		}
		for _, kind := range []string{"Namespace", "Node"} {
			s.Apply(fmt.Sprintf(`{apiVersion: v1, kind: %s, metadata: {name: shop, labels: {x: %s}}}`,
				kind, label))
		}
		s.Put("/registry/masterleases/"+label, nil)
		s.Put("/other", []byte(label))
		return s
	}
	selector := func(text string) kube.Query {
		s, err := kube.ParseSelector(text)
		must(t, err)
		return kube.Query{Selector: s}
	}
	for _, c := range []struct {
		Comparison
		want string
	}{
		{Comparison{}, "Namespace Node shop/ConfigMap"},
		{Comparison{Events: true}, "Namespace Node shop/ConfigMap shop/Event"},
		{Comparison{Leases: true}, "Namespace Node shop/ConfigMap shop/Lease"},
		{Comparison{Query: kube.Query{Namespace: "shop"}}, "Namespace shop/ConfigMap"},
		{Comparison{Query: kube.Query{Types: []kube.Type{kube.Builtin("events")}}}, "shop/Event"},
		{Comparison{Query: selector("app=old")}, "shop/ConfigMap"},
		{Comparison{Query: selector("app=new")}, "shop/ConfigMap"},
	} {
		compared(t, &c.Comparison, state("old"), state("new"))
		var got []string
		for _, g := range c.Summary().Groups {
			if g.Counts == (Counts{Changed: 1}) {
				got = append(got, strings.TrimPrefix(g.Namespace+"/"+g.Kind, "/"))
			}
		}
		if strings.Join(got, " ") != c.want || c.Summary().Total.Sum() != len(got) {
			t.Errorf("got %v of %+v, want %s", got, c.Summary().Total, c.want)
		}
	}
}

func TestHistory(t *testing.T) {
	const (
		key   = "/registry/pods/shop/a"
		owner = "uid: u, managedFields: [{manager: %s, time: '2026-01-02T03:04:0%dZ', " +
			"fieldsV1: {f:spec: {f:hostname: {}}}}]"
	)
	s := kubetest.New()
	put := func(manager string, second int, rest string) query.Change {
		value := kubetest.Value(kubetest.Parse(document("Pod", fmt.Sprintf(owner, manager, second), rest))[0])
		return query.Change{KeyValue: s.Put(key, value)}
	}
	remove := func() query.Change {
		s.Delete(key)
		return query.Change{Deleted: true, KeyValue: revision.KeyValue{Key: []byte(key)}}
	}
	h := NewHistory(kube.NewReader(kube.Options{}), nil, Options{})
	expect := func(c query.Change, want string) {
		t.Helper()
		got, v := "", h.Add(c)
		if clear(c.KeyValue.Value); v != nil { // a change is valid until the next one
			got = strings.Replace(oneLine(v.Object), " pods/a -n shop", "", 1)
		}
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	expect(put("helm", 0, "spec: {hostname: a}"), `created (by helm) spec.hostname: (none) -> "a"`)
	expect(put("helm", 0, "spec: {hostname: a}\nstatus: {phase: Running}"), "")
	expect(put("edit", 1, "spec: {hostname: b, subdomain: s}"),
		`changed (by edit) spec.hostname: "a" -> "b" spec.subdomain: (none) -> "s"`)
	expect(put("edit", 2, "spec: {hostname: b}"), `changed (by edit) spec.subdomain: "s" -> (none)`)
	expect(query.Change{KeyValue: s.Put(key, []byte("k8s\x00\n"))},
		"unreadable note: malformed: truncated or invalid protobuf")
	expect(remove(), "deleted")
	expect(put("helm", 3, ""), "recreated (by helm)")

	h = NewHistory(kube.NewReader(kube.Options{}), nil, Options{})
	expect(put("edit", 4, "spec: {hostname: c}"), `earliest spec.hostname: (none) -> "c"`)
}
