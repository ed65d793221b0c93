package helm

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

func compressed(text []byte) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	w.Write(text)
	w.Close()
	return out.Bytes()
}

func readStored(kind string, content []byte) (Record, error) {
	text := base64.StdEncoding.EncodeToString(content)
	if kind == "Secret" {
		text = base64.StdEncoding.EncodeToString([]byte(text))
	}
	u := kubetest.Parse(fmt.Sprintf("{apiVersion: v1, kind: %s, metadata: {name: r, namespace: records}, data: {release: %q}}",
		kind, text))[0]
	o, _ := kube.NewReader(kube.Options{}).Object(kubetest.New().Put(kubetest.Key(u), kubetest.Value(u)))
	return ReadRecord(o)
}

func TestManifest(t *testing.T) {
	text, _ := json.Marshal(Record{Namespace: "shop", Manifest: `---
# Source: only a comment
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}}
---
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Secret, metadata: {name: web, namespace: other}}
  - {apiVersion: v1, kind: Namespace, metadata: {name: web, namespace: ignored}}
---
{apiVersion: a.io/v1, kind: Cart, metadata: {name: c}, items: {apples: 3}}
`})
	reader := kube.NewReader(kube.Options{})
	for kind, content := range map[string][]byte{"Secret": compressed(text), "ConfigMap": text} {
		record, err := readStored(kind, content)
		if err != nil {
			t.Fatal(err)
		}
		m, err := record.Objects()
		if err != nil || len(m) != 2 {
			t.Fatalf("%s: %v, %v", kind, m, err)
		}
		for ref, want := range map[kube.Ref]bool{
			{Group: "apps", Resource: "deployments", Namespace: "shop", Name: "web"}:    true,
			{Group: "apps", Resource: "deployments", Namespace: "records", Name: "web"}: false,
			{Group: "apps", Resource: "daemonsets", Namespace: "shop", Name: "web"}:     false,
			{Resource: "secrets", Namespace: "other", Name: "web"}:                      true,
			{Resource: "secrets", Namespace: "shop", Name: "web"}:                       false,
			{Resource: "namespaces", Name: "web"}:                                       true,
		} {
			if m.Has(reader, ref) != want {
				t.Errorf("%s: %s: want %t", kind, ref, want)
			}
		}
	}
}

func TestBadRecordsAreNotQuoted(t *testing.T) {
	for _, c := range []struct {
		content []byte
		want    string
	}{
		{nil, "not in Helm's format"},
		{[]byte("hunter2"), "not in Helm's format"},
		{compressed([]byte(`{"manifest": "hunter2"}`))[:20], "not in Helm's format"},
		{[]byte(`{"manifest": "a: [hunter2"}`), "not YAML"},
		{bytes.Repeat(compressed(make([]byte, 1<<20)), maxRecord>>20+1), "exceeds"},
	} {
		record, err := readStored("Secret", c.content)
		if err == nil {
			_, err = record.Objects()
		}
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter") {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestParseRecord(t *testing.T) {
	for name, want := range map[string]string{"a.v2.v10": "a.v2 10", "a.v1-copy": " 0", "a.v0": " 0", ".v1": " 0", "a": " 0"} {
		release, version := ParseRecord(kube.Ref{Resource: "secrets", Name: "sh.helm.release.v1." + name})
		if got := fmt.Sprint(release.Name, " ", version); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// TestInstalledBy has the fields of real operators' resources, each called web in the namespace own.
func TestInstalledBy(t *testing.T) {
	for name, c := range map[string]struct {
		fields, namespace, release string
		want                       bool
	}{
		"k0s":                {"spec: {chartName: a/b, releaseName: shop, namespace: site}", "site", "shop", true},
		"k0s, generated":     {"spec: {chartName: a/b}, status: {releaseName: b-17, namespace: site}", "site", "b-17", true},
		"k3s":                {"spec: {chart: b, targetNamespace: site}", "site", "web", true},
		"k3s, embedded":      {"spec: {chartContent: AAAA}", "own", "web", true},
		"Flux":               {"spec: {chart: {spec: {chart: b}}, targetNamespace: site}", "own", "site-web", true},
		"Flux, by reference": {"spec: {chartRef: {name: b}, storageNamespace: records}", "records", "web", true},
		"Flux, with values":  {"spec: {chartRef: {name: b}, values: {releaseName: other}}", "own", "web", true},
		"Crossplane":         {"spec: {forProvider: {chart: {name: b}, namespace: site}}", "site", "web", true},
		"Fleet":              {"spec: {options: {helm: {releaseName: shop}, defaultNamespace: site}}", "site", "shop", true},
		"another name":       {"spec: {chart: b, releaseName: shop}", "own", "web", false},
		"another namespace":  {"spec: {chart: b}", "site", "web", false},
		"no chart":           {"spec: {secretName: web, namespace: own}", "own", "web", false},
		"only values":        {"spec: {valuesContent: a, values: {chart: b}}", "own", "web", false},
	} {
		got := InstalledBy(kubetest.Parse("{kind: Any, metadata: {name: web, namespace: own}, " + c.fields + "}")[0])
		if slices.Contains(got, kube.Release{Namespace: c.namespace, Name: c.release}) != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
