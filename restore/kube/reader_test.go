package kube_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/kubetest"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/kube"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// crd returns a CRD as API servers store it, in v1beta1. Of its versions, v0 is not served.
func crd(plural, group, names string) string {
	return fmt.Sprintf(`apiVersion: apiextensions.k8s.io/v1beta1
kind: CustomResourceDefinition
metadata: {name: %[1]s.%[2]s}
spec:
  group: %[2]s
  scope: Namespaced
  names: {plural: %[1]s, %[3]s}
  validation: {openAPIV3Schema: {type: object}}
  versions: [{name: v0}, {name: v1, served: true}, {name: v2, served: true, storage: true}]
`, plural, group, names)
}

var widgets = crd("widgets", "example.com",
	"kind: Widget, singular: widget, shortNames: [wd], categories: [all]")

func list(t *testing.T, r *kube.Reader, q kube.Query) string {
	t.Helper()
	var names []string
	for o, err := range r.Objects(t.Context(), q) {
		must(t, err)
		names = append(names, o.String())
	}
	return strings.Join(names, ", ")
}

func TestKeys(t *testing.T) {
	for below, want := range map[string]string{
		"pods/shop/web":                    "pods/web -n shop",
		"minions/node-1":                   "nodes/node-1",
		"controllers/shop/web":             "replicationcontrollers/web -n shop",
		"services/specs/specs/endpoints":   "services/endpoints -n specs",
		"services/endpoints/shop/web":      "endpoints/web -n shop",
		"ingress/shop/web":                 "ingresses.networking.k8s.io/web -n shop",
		"clusterroles/system:node":         "clusterroles.rbac.authorization.k8s.io/system:node",
		"masterleases/10.0.0.1":            "masterleases/10.0.0.1",
		"example.com/pods/shop/web":        "pods.example.com/web -n shop",
		"example.com/regions/north":        "regions.example.com/north",
		"futures/shop/a":                   "futures/a -n shop",
		"configmaps/shop/a\x1b[2J; reboot": "'configmaps/a?[2J; reboot' -n shop",

		"apiregistration.k8s.io/apiservices/v1.apps": "apiservices.apiregistration.k8s.io/v1.apps",

		// No API server writes these. Nodes and Services are stored elsewhere.
		"health": "", "pods/": "", "pods//web": "", "pods/shop/": "", "example.com/widgets": "",
		"nodes/node-1": "", "services/shop/web": "", "networking.k8s.io/ingresses/shop/web": "",
	} {
		for _, prefix := range []string{"/registry", "/a/b", ""} {
			r, key := kube.NewReader(kube.Options{Prefix: prefix + "/"}), prefix+"/"+below
			o, ok := r.Object(revision.KeyValue{Key: []byte(key)})
			if ok != (want != "") || ok && (o.String() != want || r.Key(o.Ref) != key) {
				t.Errorf("%q: got %v, want %q", key, o, want)
			}
			if o, ok := r.Object(revision.KeyValue{Key: []byte("x" + key)}); ok {
				t.Errorf("%q has another prefix, but is %v", o.Key, o)
			}
		}
	}
}

func TestPrefix(t *testing.T) {
	const system = "/namespaces/kube-system"
	for _, c := range []struct {
		keys, given, want string
		code              fail.Code
	}{
		{keys: "/registry" + system + " /other" + system, want: "/registry"},
		{keys: "/registry" + system + " /other" + system, given: "other/", want: "/other"},
		{keys: system, want: "/"},
		{keys: "/registry/a" + system, want: "/registry/a"},
		{keys: "/kubernetes.io" + system + " /openshift.io/routes/a/b", want: "/kubernetes.io"},
		{keys: "/a" + system + " /a/example.com/pods/shop/web /a/configmaps/namespaces/x", want: "/a"},
		{keys: "/registry/events/shop/e", want: "/registry"},
		{keys: "/a/events/shop/e", want: "/a"},
		{keys: "/a" + system + " /b" + system, want: "share this etcd: /a, /b", code: fail.Usage},
		{keys: "/a" + system, given: "/b", want: "below /b, only below /a", code: fail.Usage},
		{keys: "/app/config k", want: "no API server has written to this etcd", code: fail.Failed},
		{want: "no API server has written to this etcd", code: fail.Failed},
	} {
		s := kubetest.New()
		s.Put("/registry/pods/not/kubernetes", []byte("another application"))
		for key := range strings.FieldsSeq(c.keys) {
			s.Put(key, kubetest.Value(kubetest.Parse(kubetest.System)[0]))
		}
		r, err := kube.Open(t.Context(), s.Source, kube.Options{Prefix: c.given})
		switch {
		case fail.ExitCode(err) != c.code:
			t.Errorf("%+v: got %v", c, err)
		case err != nil:
			if !strings.Contains(err.Error(), c.want) || fail.AdviceOf(err).IsZero() {
				t.Errorf("%+v: got %v, hint %q", c, err, fail.AdviceOf(err).String())
			}
		case r.Prefix() != c.want,
			strings.Contains(c.keys, system) != (r.ClusterUID() == kubetest.ClusterUID):
			t.Errorf("%+v: got prefix %q, cluster %q", c, r.Prefix(), r.ClusterUID())
		}
	}
}

func TestResolve(t *testing.T) {
	s := kubetest.New(kubetest.System, widgets,
		crd("widgets", "example.org", "kind: Widget, shortNames: [wo]"),
		crd("services", "serving.knative.dev", "kind: Service, shortNames: [ksvc, po]"),
		crd("ips", "kubeovn.io", "kind: IP, singular: ip"),
		crd("ranges", "example.com", "kind: Range"),
		"{apiVersion: gone.io/v1, kind: Orphan, metadata: {name: o}}")
	r := s.Reader(t.Context())
	if _, err := r.Resolve("orphans"); !errors.Is(err, kube.ErrUnknownType) {
		t.Errorf("a type without a CRD before Discover: %v", err)
	}
	must(t, r.Discover(t.Context()))
	for want, names := range map[string]string{
		"pods":                         "po pod pods Pod PODS pods.v1 pods.v1.",
		"deployments.apps":             "deploy Deployment deploy.apps deployments.v1.apps deployments.ap",
		"events":                       "ev events.events.k8s.io events.v1.events.k8s.io",
		"services":                     "svc service services",
		"endpoints":                    "ep endpoints Endpoints",
		"masterleases":                 "masterleases",
		"services.serving.knative.dev": "ksvc services.serving service.v1.serving.knative.dev po.serving",
		"widgets.example.com":          "wd widget.example.com widgets.example.c widgets.v2.example.com",
		"ips.kubeovn.io":               "ip ips", // as with kubectl, although it is short for ipaddresses
		"ranges.example.com":           "ranges",
		"orphans.gone.io":              "orphans orphan",
		"services,pods":                "svc,po,services",

		`type "widgets" is ambiguous: widgets.example.com or widgets.example.org`: "widgets",

		`unknown type "pods.apps"`: "pods.apps", `unknown type ""`: "pods,", `unknown type "x"`: "po,x",
		`unknown type "deploy.v9.apps"`: "deploy.v9.apps",

		"pods,replicationcontrollers,services,daemonsets.apps,deployments.apps,replicasets.apps," +
			"statefulsets.apps,horizontalpodautoscalers.autoscaling,cronjobs.batch,jobs.batch," +
			"widgets.example.com": "all",
	} {
		for name := range strings.FieldsSeq(names) {
			types, err := r.ResolveList(name)
			got := strings.ReplaceAll(strings.Trim(fmt.Sprint(types), "[]"), " ", ",")
			if got = cmp.Or(got, fmt.Sprint(err)); got != want {
				t.Errorf("%s: got %s, want %s", name, got, want)
			}
		}
	}
	if got, _ := r.Resolve("wd"); got.APIVersion() != "example.com/v2" || !got.Namespaced || !got.Custom {
		t.Errorf("got %#v", got)
	}
}

func TestQuery(t *testing.T) {
	s := kubetest.New(kubetest.System, widgets,
		"{apiVersion: v1, kind: Node, metadata: {name: web, labels: {app: web}}}",
		"{apiVersion: v1, kind: Pod, metadata: {name: web, namespace: a, labels: {app: web, tier: x}}}",
		"{apiVersion: v1, kind: Pod, metadata: {name: web-2, namespace: a}}",
		"{apiVersion: v1, kind: Pod, metadata: {name: web, namespace: a-2, labels: {app: db}}}",
		"{apiVersion: example.com/v1, kind: Widget, metadata: {name: w, namespace: a, labels: {app: web}}}",
		"{apiVersion: batch/v1, kind: Job, metadata: {name: j, namespace: b}, "+
			"spec: {template: {metadata: {labels: {app: job}}}}}")
	s.ApplyEncrypted("aesgcm:lost", "{apiVersion: v1, kind: Secret, metadata: {name: s, namespace: b}}")
	r := s.Reader(t.Context())
	for _, c := range []struct{ types, namespace, name, selector, want string }{
		{"", "a", "", "", "widgets.example.com/w -n a, pods/web -n a, pods/web-2 -n a"},
		{"po", "a", "", "", "pods/web -n a, pods/web-2 -n a"},
		{"po", "a", "web", "", "pods/web -n a"},
		{"po", "", "web", "", "pods/web -n a-2, pods/web -n a"},
		{"po,no", "a", "web", "", "nodes/web, pods/web -n a"},
		{"po", "b", "", "", ""},
		{"po,wd", "", "", "app=web", "widgets.example.com/w -n a, pods/web -n a"},
		{"po", "", "", "app!=web", "pods/web -n a-2, pods/web-2 -n a"},
		{"po", "", "", "app in (web,db),!tier", "pods/web -n a-2"},
		{"job", "", "", "app=job", "jobs.batch/j -n b"}, // API servers serve the labels of its template
		{"", "b", "", "app=none", "secrets/s -n b"},     // its labels are unknown
	} {
		q, err := kube.Query{Namespace: c.namespace, Name: c.name}, error(nil)
		if c.types != "" {
			q.Types, err = r.ResolveList(c.types)
			must(t, err)
		}
		q.Selector, err = kube.ParseSelector(c.selector)
		must(t, err)
		if got := list(t, r, q); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
	if _, err := kube.ParseSelector("a in b"); err == nil {
		t.Error("an invalid selector was accepted")
	}
}

// TestSourceFails: a backup that cannot be read is not mistaken for one of another application.
func TestSourceFails(t *testing.T) {
	s, damaged := kubetest.New(kubetest.System), errors.New("damaged")
	for _, prefix := range []string{"", "/other"} {
		calls := 0
		source := func(ctx context.Context, r query.Range) iter.Seq2[revision.KeyValue, error] {
			if calls++; calls == 1 {
				return s.Source(ctx, r)
			}
			return func(yield func(revision.KeyValue, error) bool) { yield(revision.KeyValue{}, damaged) }
		}
		if _, err := kube.Open(t.Context(), source, kube.Options{Prefix: prefix}); !errors.Is(err, damaged) {
			t.Errorf("prefix %q: got %v", prefix, err)
		}
	}
}

// TestRangeIsNarrow: a query asks for every key that matches, and for none of another namespace.
func TestRangeIsNarrow(t *testing.T) {
	s, names := kubetest.New(), []string{"kube-system", "shop", "shop-2", "pods"}
	for _, ns := range names {
		s.Apply(fmt.Sprintf("{apiVersion: v1, kind: Namespace, metadata: {name: %s}}", ns))
		for _, kind := range []string{"Pod", "Secret", "Service"} {
			for _, name := range names {
				s.Apply(fmt.Sprintf("{apiVersion: v1, kind: %s, metadata: {name: %s, namespace: %s}}", kind, name, ns))
			}
		}
	}
	r := s.Reader(t.Context())
	for _, types := range []string{"", "pods", "pods,services", "namespaces,services"} {
		for _, ns := range append(names, "") {
			for _, name := range append(names, "") {
				q := kube.Query{Namespace: ns, Name: name}
				if types != "" {
					q.Types = forge.Must(r.ResolveList(types))
				}
				for kv := range s.Source(t.Context(), query.Prefix("")) {
					o, _ := r.Object(kv)
					isRead, isElsewhere := r.Range(q).Has(kv.Key), o.Namespace != "" && o.Namespace != "shop"
					if q.Matches(o) && !isRead || isRead && ns == "shop" && isElsewhere {
						t.Errorf("%q named %q in %q: %s is read: %v", types, name, ns, kv.Key, isRead)
					}
				}
			}
		}
	}
}
