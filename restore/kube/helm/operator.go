package helm

import (
	"regexp"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
)

// operatorField matches the fields in which operators' resources name a chart, a release or its namespace.
var operatorField = regexp.MustCompile(`(?i)^(?:spec|status)\.(?:\w+\.){0,2}\w*(chart|releasename$|namespace$)`)

// InstalledBy returns the releases that a custom resource may stand for; none unless it names a chart or a
// release. Operators name a release after the resource by default, some with the target namespace in front.
func InstalledBy(u *unstructured.Unstructured) (all []kube.Release) {
	var names []string
	hasChart, defaults, namespaces := false, []string{u.GetName()}, []string{u.GetNamespace()}
	for _, f := range diff.Fields(nil, u, diff.Options{Status: true}) {
		text, _ := f.After.(string)
		switch m := operatorField.FindStringSubmatch(f.Path); {
		case m == nil, strings.HasPrefix(f.Path, "spec.values."), text == "":
		case strings.EqualFold(m[1], "chart"):
			hasChart = true
		case strings.EqualFold(m[1], "namespace"):
			namespaces, defaults = append(namespaces, text), append(defaults, text+"-"+u.GetName())
		default:
			names = append(names, text)
		}
	}
	if hasChart && names == nil {
		names = defaults
	}
	for _, name := range names {
		for _, namespace := range namespaces {
			all = append(all, kube.Release{Namespace: namespace, Name: name})
		}
	}
	return all
}
