package verify

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/diff"
)

var autoscalers = kube.Type{
	Group: "autoscaling", Version: "v2", Kind: "HorizontalPodAutoscaler",
	Resource: "horizontalpodautoscalers", Namespaced: true,
}

// withoutAutoscaling drops a change of replicas that has no manager, if an autoscaler explains it. The scale
// subresource records no manager if the field had none, which is how autoscaled workloads are applied.
func (s *sweep) withoutAutoscaling(ctx context.Context, u *unstructured.Unstructured, changes []diff.Field,
) ([]diff.Field, error) {
	i := slices.IndexFunc(changes, func(f diff.Field) bool { return f.Path == "spec.replicas" })
	if i < 0 || len(diff.Managers(u, changes[i:i+1])) > 0 {
		return changes, nil
	}
	explained := false
	_, err := s.Client.List(ctx, autoscalers, api.ListOptions{Namespace: u.GetNamespace()},
		func(scaler *unstructured.Unstructured) error {
			explained = explained || couldHaveScaled(scaler, u)
			return nil
		})
	if explained {
		changes = slices.Delete(changes, i, i+1)
	}
	return changes, err
}

// couldHaveScaled reports whether an autoscaler targets an object and allows its number of replicas.
func couldHaveScaled(scaler, u *unstructured.Unstructured) bool {
	replicas, _, _ := unstructured.NestedInt64(u.Object, "spec", "replicas")
	least, _, _ := unstructured.NestedInt64(scaler.Object, "spec", "minReplicas")
	most, _, _ := unstructured.NestedInt64(scaler.Object, "spec", "maxReplicas")
	return textAt(scaler, "spec", "scaleTargetRef", "kind") == u.GetKind() &&
		textAt(scaler, "spec", "scaleTargetRef", "name") == u.GetName() &&
		least <= replicas && replicas <= most
}
