package diff

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const lastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// isIn reports whether the walker is at a direct child of a path. "" stands for any item of a list.
func (w *walker) isIn(names ...string) bool {
	return slices.EqualFunc(w.path[:len(w.path)-1], names, func(s step, n string) bool { return s.name == n })
}

func (w *walker) fieldName() string { return w.path[len(w.path)-1].name }

// isNoise reports whether the options leave out the present field.
func (w *walker) isNoise() bool {
	// The API server fills in the type and status of a StatefulSet's claims when it reads or writes them.
	inClaim := w.isIn("spec", "volumeClaimTemplates", "")
	switch w.fieldName() {
	case "status":
		return !w.Status && (w.isIn() || inClaim)
	case "apiVersion", "kind":
		return !w.Metadata && w.isIn() || inClaim
	case "uid", "resourceVersion", "generation", "creationTimestamp", "managedFields", "selfLink":
		return !w.Metadata && w.isIn("metadata")
	case lastApplied:
		return !w.Metadata && w.isIn("metadata", "annotations")
	}
	return false
}

// isContainer reports whether the present field is a map that means nothing if it is empty.
func (w *walker) isContainer() bool {
	switch w.fieldName() {
	case "metadata", "labels", "annotations", "resources":
		return true
	case "spec", "status", "data", "binaryData":
		return w.isIn()
	}
	return false
}

// isSet reports whether the present field is a list whose order means nothing.
func (w *walker) isSet() bool { return w.isIn("metadata") || w.path[0].name == "status" }

// Hidden stands for a value of a Secret.
const Hidden = "(hidden)"

func isSecret(u *unstructured.Unstructured) bool { return u != nil && u.GetKind() == "Secret" }

// maxPublicAnnotation is above the length of names and digests, and below that of tokens.
const maxPublicAnnotation = 100

// isPublic reports whether a value of the present field of a Secret can be shown. kubectl, kapp and others
// keep copies of the whole object in annotations.
func (w *walker) isPublic(v any) bool {
	switch w.path[0].name {
	case "apiVersion", "kind", "type", "immutable":
		return true
	case "metadata":
		if v == nil || len(w.path) > 1 && w.path[1].name != "annotations" {
			return true
		}
		text, ok := v.(string)
		return ok && len(text) <= maxPublicAnnotation && !strings.ContainsAny(text, "{\n")
	}
	return false
}

func hideValue(v any) any {
	if v == nil {
		return nil
	}
	return Hidden
}
