package diff

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube/prepare"
)

// IsBuiltInFinalizer reports whether Kubernetes itself adds and removes a finalizer.
func IsBuiltInFinalizer(name string) bool {
	return strings.Contains(name, "kubernetes.io/") || name == metav1.FinalizerOrphanDependents ||
		name == metav1.FinalizerDeleteDependents
}

// DeclaredFinalizers returns the other finalizers of an object, sorted.
func DeclaredFinalizers(u *unstructured.Unstructured) []string {
	return slices.Sorted(slices.Values(slices.DeleteFunc(u.GetFinalizers(), IsBuiltInFinalizer)))
}

// DeclaredPart returns a copy with the object's content and those finalizers.
func DeclaredPart(u *unstructured.Unstructured) *unstructured.Unstructured {
	part := prepare.Content(u)
	part.SetFinalizers(DeclaredFinalizers(u))
	return part
}
