package history

import (
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode"

	"sigs.k8s.io/yaml"

	"etcd-steward/integration/kubetest"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testObject returns an object in the namespace "shop" that is an hour older than the listings.
func testObject(apiVersion, kind, name, rest string) string {
	return fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata: {name: %s, namespace: shop, labels: {app: web}, "+
		"creationTimestamp: '2026-01-02T03:00:00Z', managedFields: [{manager: helm}]}\n%s\n",
		apiVersion, kind, name, rest)
}

// future is of a type that this build does not know.
var future = kubetest.Envelope("future.k8s.io/v1", "Future", []byte("\n\x09\n\x01f\x1a\x04shop"))

// troubled has one of each kind of problem.
func troubled(t *testing.T) *kube.Reader {
	s := kubetest.New(kubetest.System, testObject("v1", "ConfigMap", "c", `data: {a: "\e[2J\u009b\u202e<é>"}`),
		testObject("example.com/v1", "Widget", "w", "spec: {size: 1}"))
	s.Put("/registry/configmaps/shop/half", []byte("k8s\x00\n\x0f\n\x02v1"))
	s.Put("/registry/futures/shop/f", future)
	s.Put("/registry/masterleases/10.0.0.1", kubetest.Envelope("v1", "Endpoints", []byte("\n\x00")))
	s.Put("/registry/secrets/shop/kms", []byte("k8s:enc:kms:v2:vault:data"))
	s.Put("compact_rev_key", []byte("12"))
	s.ApplyEncrypted("aescbc:here", testObject("v1", "Secret", "open", "type: Opaque\ndata: {a: aHVudGVyMg==}"))
	s.ApplyEncrypted("aesgcm:lost", testObject("v1", "Secret", "lost-1", ""))
	s.ApplyEncrypted("aesgcm:lost", testObject("v1", "Secret", "lost-2", ""))
	r, err := kube.Open(t.Context(), s.Source, kube.Options{Keys: kubetest.Keys("aescbc:here")})
	must(t, err)
	return r
}

func printed(t *testing.T, r *kube.Reader, q kube.Query, o PrintOptions) (string, *Listing) {
	t.Helper()
	var out strings.Builder
	o.Now = time.Date(2026, 1, 2, 4, 0, 0, 0, time.UTC)
	l, err := PrintEach(t.Context(), &out, r, []kube.Query{q}, o)
	must(t, err)
	if strings.ContainsFunc(out.String(), func(r rune) bool { return r != '\n' && unicode.IsControl(r) }) {
		t.Errorf("not safe to print: %q", &out)
	}
	return out.String(), l
}

var spaces = regexp.MustCompile(` +`)

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if got = spaces.ReplaceAllString(got, " "); strings.TrimSpace(got) != strings.TrimSpace(want) {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func ofType(resource, name string) kube.Query {
	return kube.Query{Types: []kube.Type{kube.Builtin(resource)}, Namespace: "shop", Name: name}
}

func TestTable(t *testing.T) {
	got, l := printed(t, troubled(t), kube.Query{}, PrintOptions{Format: "table"})
	wantText(t, got, `
NAMESPACE NAME DATA AGE PROBLEM
shop configmap/c 1 1h
shop configmap/half - - malformed

NAMESPACE NAME AGE
shop widget.example.com/w 1h

NAMESPACE NAME AGE
shop future.future.k8s.io/f -

NAME STATUS AGE
namespace/kube-system - -

NAMESPACE NAME TYPE DATA AGE PROBLEM
shop secret/kms - - - needs kms:vault
shop secret/lost-1 - - - needs aesgcm:lost
shop secret/lost-2 - - - needs aesgcm:lost
shop secret/open Opaque 1 1h`)
	wantText(t, fmt.Sprintf("%d %d %q", l.Printed, l.Unread, l.Problems), fmt.Sprintf("9 0 %q", []string{
		"configmaps/half -n shop: malformed: truncated or invalid protobuf",
		"widgets.example.com/w -n shop: the CRD is missing or unreadable",
		`secrets/kms -n shop: encrypted by the key management service (KMS) "vault"`,
		`secrets/lost-1 -n shop and 1 more: encrypted with aesgcm key "lost", which was not found`,
	}))
}

func TestNames(t *testing.T) {
	r := troubled(t)
	got, _ := printed(t, r, kube.Query{Namespace: "shop"}, PrintOptions{Format: "name"})
	wantText(t, strings.ReplaceAll(got, "\n", " "), "configmap/c configmap/half widget.example.com/w "+
		"future.future.k8s.io/f secret/kms secret/lost-1 secret/lost-2 secret/open")
	got, _ = printed(t, r, ofType("masterleases", ""), PrintOptions{Format: "name"})
	wantText(t, got, "masterleases/10.0.0.1")
}

func TestColumns(t *testing.T) {
	const (
		pod      = "spec: {containers: [{name: a}], initContainers: [{name: i%s}]}\nstatus: "
		template = "template: {spec: {containers: [{image: a}, {image: b}]}}"
	)
	plain, sidecar := fmt.Sprintf(pod, ""), fmt.Sprintf(pod, ", restartPolicy: Always")
	for _, c := range []struct{ apiVersion, kind, rest, want string }{
		{"v1", "Pod", plain + "{phase: Failed, reason: Evicted}", "0/1 Evicted 0 - -"},
		{"v1", "Pod", plain + `{phase: Running, podIP: ip, containerStatuses: [{ready: true, restartCount: 2}],
  initContainerStatuses: [{ready: true, state: {terminated: {reason: Completed}}}]}`, "1/1 Running 2 ip -"},
		{"v1", "Pod", plain + `{phase: Running,
  containerStatuses: [{state: {waiting: {reason: CrashLoopBackOff}}}]}`, "0/1 CrashLoopBackOff 0 - -"},
		{"v1", "Pod", plain + `{initContainerStatuses: [{state: {terminated: {reason: Error}}}],
  containerStatuses: [{state: {waiting: {reason: PodInitializing}}}]}`, "0/1 Init:Error 0 - -"},
		{"v1", "Pod", plain + `{phase: Pending, initContainerStatuses: [{state: {running: {}}}],
  containerStatuses: [{state: {waiting: {reason: PodInitializing}}}]}`, "0/1 PodInitializing 0 - -"},
		{"v1", "Pod", sidecar + `{phase: Running, initContainerStatuses: [{name: i, ready: true}],
  containerStatuses: [{ready: true}]}`, "2/2 Running 0 - -"},
		{"v1", "ReplicationController", "", "0/1 -"},
		{
			"v1", "Event", "type: Normal\nreason: R\nmessage: \"a\\n\\e\"\ninvolvedObject: {kind: Pod}",
			"Normal R pod/ a ?",
		},
		{
			"apps/v1", "Deployment", "spec: {replicas: 3, " + template + "}\nstatus: {readyReplicas: 2}",
			"2/3 0 0 a,b",
		},
		{"batch/v1", "Job", `status: {succeeded: 1, conditions: [{type: SuccessCriteriaMet, status: "True"},
  {type: Complete, status: "True"}]}`, "Complete 1/1 -"},
		{"batch/v1beta1", "CronJob", "spec: {schedule: '@daily'}", "@daily false 0 -"},
	} {
		r := kubetest.New(kubetest.System, testObject(c.apiVersion, c.kind, "a", c.rest)).Reader(t.Context())
		got, _ := printed(t, r, kube.Query{Namespace: "shop"}, PrintOptions{Format: "wide"})
		if !strings.Contains(spaces.ReplaceAllString(got, " "), "/a "+c.want+" 1h 2 ") {
			t.Errorf("got:\n%swant %s", got, c.want)
		}
	}
}

// TestEmptyObjects: every type has as many cells as titles, and needs no field for them.
func TestEmptyObjects(t *testing.T) {
	for name := range columnsByType() {
		resource, _, _ := strings.Cut(name, ".")
		b := kube.Builtin(resource)
		m, _ := kube.NewMessage(kubetest.Parse(testObject(b.APIVersion(), b.Kind, "a", ""))[0].GroupVersionKind())
		if c := columnsByType()[b.String()]; len(c.cells(m)) != len(c.titles) {
			t.Errorf("%s has the cells %v for %v", name, c.cells(m), c.titles)
		}
	}
}

func TestLongTable(t *testing.T) {
	s := kubetest.New(kubetest.System)
	for i := range chunkRows + 1 {
		s.Put(fmt.Sprint("/registry/configmaps/shop/", i), nil)
	}
	got, _ := printed(t, s.Reader(t.Context()), ofType("configmaps", ""), PrintOptions{})
	lines, titles := strings.Count(got, "\n"), strings.Count(got, "NAME")
	if lines != chunkRows+2 || titles != 1 {
		t.Errorf("got %d lines, %d of them titles", lines, titles)
	}
}

func TestDocuments(t *testing.T) {
	r := troubled(t)
	for _, format := range []string{"yaml", "json"} {
		parsed := func(q kube.Query, managed bool) (m kube.Map, _ *Listing) {
			text, l := printed(t, r, q, PrintOptions{Format: format, ManagedFields: managed})
			must(t, yaml.UnmarshalStrict([]byte(text), &m))
			return m, l
		}
		all, l := parsed(kube.Query{Namespace: "shop"}, false)
		var got []string
		for _, item := range all.Items("items") {
			got = append(got, item.Text("kind")+"/"+item.Text("metadata.name"))
			if item.Get("metadata.managedFields") != nil {
				t.Errorf("%s: %v has managedFields", format, item)
			}
		}
		wantText(t, fmt.Sprint(l.Unread, got), "4 [ConfigMap/c RawObject/half Widget/w RawObject/f "+
			"RawObject/kms RawObject/lost-1 RawObject/lost-2 Secret/open]")
		if raw := all.Items("items")[3]; raw.Text("value") != base64.StdEncoding.EncodeToString(future) ||
			raw.Text("key") != "/registry/futures/shop/f" {
			t.Errorf("%s: got %v", format, raw)
		}
		one, _ := parsed(ofType("configmaps", "c"), true)
		if one.Text("data.a") != "\x1b[2J\u009b\u202e<é>" ||
			len(one.Items("metadata.managedFields")) != 1 {
			t.Errorf("%s: got %q", format, one)
		}
		if none, _ := parsed(ofType("pods", ""), false); fmt.Sprint(none["kind"], none["items"]) != "List[]" {
			t.Errorf("%s: got %v", format, none)
		}
		if none, _ := parsed(ofType("pods", "a"), false); none != nil {
			t.Errorf("%s: got %v", format, none)
		}
	}
}

// TestSelectorOnUnreadable: an object whose labels are unknown is neither listed nor passed over in silence.
func TestSelectorOnUnreadable(t *testing.T) {
	q := ofType("secrets", "")
	q.Selector, _ = kube.ParseSelector("app=web")
	got, l := printed(t, troubled(t), q, PrintOptions{Format: "name"})
	if got != "secret/open\n" || l.Unread != 3 || !errors.Is(l.FirstUnread, kube.ErrEncrypted) {
		t.Errorf("got %q, %+v", got, l)
	}
}

func TestProblemsAreBounded(t *testing.T) {
	s := kubetest.New(kubetest.System)
	for i := range maxProblems + 5 {
		s.Put(fmt.Sprint("/registry/secrets/shop/", i), fmt.Appendf(nil, "k8s:enc:aescbc:v1:%d:", i))
	}
	_, l := printed(t, s.Reader(t.Context()), kube.Query{}, PrintOptions{})
	if len(l.Problems) != maxProblems+1 || l.Problems[maxProblems].Objects != 5 {
		t.Errorf("got %v", l.Problems)
	}
}

func TestCensusSums(t *testing.T) {
	s, sizes, total := kubetest.New(), map[string]int64{}, int64(0)
	for key, value := range kubetest.Many(1500, 0) {
		s.Put(key, value)
		sizes[strings.Split(key, "/")[2]] += int64(len(value))
		total += int64(len(value))
	}
	s.Put("other", make([]byte, 1e4))
	r := s.Reader(t.Context())
	c, err := TakeCensus(t.Context(), r, "", 2)
	must(t, err)
	if c.Total != (Amount{1501, total}) || c.Events != (Amount{300, sizes["events"]}) ||
		c.OtherKeys != (Amount{1, 1e4}) || c.Types[0] != (CensusGroup{"pods", Amount{750, sizes["pods"]}}) ||
		len(c.Namespaces) != 3 || c.Namespaces[1].Objects != 500 || len(c.Problems) > 0 {
		t.Errorf("got %+v", c)
	}
	wantText(t, fmt.Sprint(c.Largest),
		fmt.Sprintf("[{other 10000} {/registry/pods/team-00000/web-00000000 %d}]", sizes["pods"]/750))
	var page term.Page
	if c.Print(&page); !regexp.MustCompile(`\(4 more: -o wide\) +601 `).MatchString(page.String()) {
		t.Errorf("got:\n%s", page.String())
	}
	c, err = TakeCensus(t.Context(), r, "team-00001", 2)
	if must(t, err); c.Total.Objects != 500 || c.OtherKeys.Objects != 0 || len(c.Namespaces) != 1 {
		t.Errorf("got %+v", c)
	}
}

func TestCensusOfEncryption(t *testing.T) {
	c, err := TakeCensus(t.Context(), troubled(t), "", 10)
	must(t, err)
	var page term.Page
	c.Print(&page)
	wantText(t, page.String()[strings.LastIndex(page.String(), "TYPE"):], `
TYPE ENCRYPTION TOTAL READABLE
secrets aescbc:here 1 1
secrets aesgcm:lost 2 0
secrets kms:vault 1 0`)
	if len(c.Problems) != 5 || c.Total.Objects != 10 {
		t.Errorf("got %d objects, problems %q", c.Total.Objects, c.Problems)
	}
}

// TestInvisibleCharacters has no control character beside them, which would make the YAML library quote.
func TestInvisibleCharacters(t *testing.T) {
	r := kubetest.New(kubetest.System, testObject("v1", "ConfigMap", "a", ""),
		testObject("v1", "ConfigMap", "b", `data: {a: "x\u202ey\n\u2066é\u200b\n", b: "no"}`),
		testObject("v1", "ConfigMap", "c", "")).Reader(t.Context())
	for _, format := range []string{"yaml", "json"} {
		text, _ := printed(t, r, ofType("configmaps", ""), PrintOptions{Format: format})
		var list struct {
			Items []struct{ Data struct{ A, B string } }
		}
		must(t, yaml.Unmarshal([]byte(text), &list))
		if strings.ContainsAny(text, "\u202e\u2066\u200b") || len(list.Items) != 3 ||
			list.Items[1].Data.A != "x\u202ey\n\u2066é\u200b\n" || list.Items[1].Data.B != "no" {
			t.Errorf("%s: got %q", format, text)
		}
	}
}
