package kube

import (
	"strconv"

	"k8s.io/apimachinery/pkg/labels"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// A Type is a resource of the API.
type Type struct {
	Group   string `json:"group,omitempty"`
	Version string `json:"version,omitempty"`
	// Kind is empty if only the keys of the type are known.
	Kind string `json:"kind,omitempty"`
	// Resource is the plural name in lower case.
	Resource   string   `json:"resource"`
	Namespaced bool     `json:"namespaced"`
	ShortNames []string `json:"-"`
	// Singular is empty if it is Kind in lower case.
	Singular   string   `json:"-"`
	Categories []string `json:"-"`
	// Custom reports that a CustomResourceDefinition defines the type.
	Custom bool `json:"-"`
}

// String returns a name that kubectl accepts, such as "pods" or "deployments.apps". It is safe to print.
func (t Type) String() string { return t.Ref("", "").Type() }

// APIVersion returns the apiVersion of the type's objects.
func (t Type) APIVersion() string {
	if t.Group == "" {
		return t.Version
	}
	return t.Group + "/" + t.Version
}

// Ref returns the reference to an object of the type.
func (t Type) Ref(namespace, name string) Ref {
	return Ref{Group: t.Group, Resource: t.Resource, Namespace: namespace, Name: name}
}

// A Ref names an object, in any version of its type.
type Ref struct {
	Group     string `json:"group,omitempty"`
	Resource  string `json:"resource"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
}

// Is reports whether the object is of a type.
func (r Ref) Is(group, resource string) bool { return r.Resource == resource && r.Group == group }

// Type returns the name of the object's type, as Type.String does.
func (r Ref) Type() string {
	if r.Group == "" {
		return term.Clean(r.Resource)
	}
	return term.Clean(r.Resource + "." + r.Group)
}

// String returns the arguments that name the object for kubectl, such as "deployments.apps/web -n shop". It
// is safe to print and to paste into a shell. It is empty for the zero Ref.
func (r Ref) String() string { return hint.Command{Words: r.Words()}.String() }

// Words returns the arguments that name the object in a command.
func (r Ref) Words() []string {
	if r == (Ref{}) {
		return nil
	}
	words := []string{r.Type()}
	if r.Name != "" {
		words[0] += "/" + term.Clean(r.Name)
	}
	if r.Namespace != "" {
		words = append(words, "-n", term.Clean(r.Namespace))
	}
	return words
}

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
