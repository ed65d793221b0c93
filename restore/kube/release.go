package kube

import (
	"strconv"

	"k8s.io/apimachinery/pkg/labels"

	"etcd-steward/internal/term"
)

// A Release names an installation of a Helm chart.
type Release struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
}

// String returns the arguments that name the release for Helm, such as "web -n shop". It is safe to print.
func (r Release) String() string {
	return term.ShellWord(term.Clean(r.Name)) + " -n " + term.ShellWord(term.Clean(r.Namespace))
}

// Rollback returns the words of the command that returns to a version, given any record of the release.
func (r Release) Rollback(record Ref, version int) []string {
	words := []string{"helm", "rollback", term.Clean(r.Name), strconv.Itoa(version), "-n", term.Clean(r.Namespace)}
	if record.Is("", "configmaps") {
		return append([]string{"env", "HELM_DRIVER=configmap"}, words...)
	}
	return words
}

// Deployed selects Helm's record of the version that is installed.
func (r Release) Deployed() Query {
	return Query{
		Types: []Type{Builtin("secrets"), Builtin("configmaps")}, Namespace: r.Namespace,
		Selector: Selector{labels.Set{"owner": "helm", "name": r.Name, "status": "deployed"}.AsSelector()},
	}
}
