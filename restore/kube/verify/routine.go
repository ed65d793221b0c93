package verify

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
)

// isDeployer reports whether a field manager keeps applying what people have declared elsewhere. It can
// repeat the very mistake that the restore has undone.
func isDeployer(manager string) bool {
	return hasAnyPrefix(manager, "argocd", "kustomize-controller", "helm-controller", "flux", "fleet", "kapp",
		"configsync")
}

// isPerson reports whether a field manager acts for a person.
func isPerson(manager string) bool {
	return isDeployer(manager) || manager == "oc" || hasAnyPrefix(strings.ToLower(manager),
		"kubectl", "helm", "k9s", "terraform", "hashicorp", "pulumi", "curl", "mozilla", "steward")
}

// isController goes by the name of a field manager: Kubernetes records nothing else about it.
func isController(manager string) bool {
	return !isPerson(manager) && slices.ContainsFunc([]string{
		"controller", "operator", "manager", "scaler", "injector", "provisioner", "csi-", "external-secrets",
		"karpenter", "keda", "kured", "reloader", "kyverno", "gatekeeper", "pilot-discovery", "istio", "calico",
		"cilium", "flannel", "metallb", "kube-vip",
	}, func(part string) bool { return strings.Contains(strings.ToLower(manager), part) })
}

// allAre reports whether there are managers, and all are of a kind.
func allAre(managers []string, is func(string) bool) bool {
	return len(managers) > 0 && !slices.ContainsFunc(managers, func(m string) bool { return !is(m) })
}

// hasContent reports whether an object can hold what its controller cannot produce again, such as a password.
func hasContent(r kube.Ref) bool { return r.Is("", "secrets") || r.Is("", "configmaps") }

// isUpkeep reports whether programs of any name keep a field up to date.
func isUpkeep(r kube.Ref, f diff.Field) bool {
	return strings.HasSuffix(f.Path, ".caBundle") || hasAnyPrefix(f.Path, "metadata.finalizers") ||
		r.Is("", "nodes") && hasAnyPrefix(f.Path, "spec.taints", "metadata.labels") ||
		r.Is("", "secrets") && hasAnyPrefix(f.Path, `data["tls.`, `data["ca.`)
}

// isRoutine reports whether a change is the everyday work of a controller.
func isRoutine(r kube.Ref, before, after *unstructured.Unstructured, f diff.Field) bool {
	mark := hasAnyPrefix(f.Path, "metadata.", "spec.taints", "spec.unschedulable")
	if !mark && before.GetUID() != after.GetUID() || f.Path == "spec.volumeName" {
		return false // what was deleted is lost, whoever has replaced it
	}
	controlled := metav1.GetControllerOfNoCopy(before) != nil
	managers := diff.Managers(after, []diff.Field{f})
	if f.After == nil && (mark || controlled) { // presumably removed by the manager that had set it
		managers = diff.Managers(before, []diff.Field{f})
	}
	return allAre(managers, func(m string) bool {
		own := controlled && (mark || slices.Contains(managersOf(before), m))
		return isController(m) || !isPerson(m) && (own || isUpkeep(r, f))
	})
}

// areRoutine reports whether all changes of an object are. Of very many, the first ones decide.
func areRoutine(r kube.Ref, before, after *unstructured.Unstructured, changes []diff.Field) bool {
	return !slices.ContainsFunc(changes[:min(len(changes), maxAttributed)],
		func(f diff.Field) bool { return !isRoutine(r, before, after, f) })
}
