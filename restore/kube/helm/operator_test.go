package helm

import (
	"slices"
	"testing"

	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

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
