package verify

import (
	"context"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/diff"
)

// isBookkeeping reports whether objects of a type record the present, and declare nothing.
func isBookkeeping(r kube.Ref) bool {
	switch r.Type() {
	case "leases.coordination.k8s.io", "leasecandidates.coordination.k8s.io",
		"certificatesigningrequests.certificates.k8s.io", "podcertificaterequests.certificates.k8s.io",
		"ipaddresses.networking.k8s.io", "storageversions.internal.apiserver.k8s.io",
		"volumeattachments.storage.k8s.io", "csinodes.storage.k8s.io", "csistoragecapacities.storage.k8s.io",
		"resourceslices.resource.k8s.io",
		// Network plugins rewrite these whenever a pod starts.
		"ciliumidentities.cilium.io", "ciliumendpoints.cilium.io", "ciliumendpointslices.cilium.io",
		"ciliumnodes.cilium.io", "ipamblocks.crd.projectcalico.org", "ipamhandles.crd.projectcalico.org",
		"blockaffinities.crd.projectcalico.org":
		return true
	}
	return false
}

// isKubernetes reports whether a field manager is a part of Kubernetes itself.
func isKubernetes(manager string) bool {
	switch manager {
	case "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "k3s",
		"clusterrole-aggregation-controller":
		return true
	}
	return strings.HasPrefix(manager, "api-priority-and-fairness-") ||
		strings.HasSuffix(manager, "cloud-controller-manager")
}

func areKubernetes(managers []string) bool { return allAre(managers, isKubernetes) }

func isKubectl(manager string) bool { return strings.HasPrefix(manager, "kubectl") }

// managersOf returns the managers that have written more than the status of an object.
func managersOf(o metav1.Object) (names []string) {
	for _, e := range o.GetManagedFields() {
		if e.Subresource != "status" {
			names = append(names, e.Manager)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// whyMaintained returns why an object may appear and change; "" if somebody has declared it.
func whyMaintained(r kube.Ref, o metav1.Object) string {
	if owner := metav1.GetControllerOfNoCopy(o); owner != nil {
		return "controlled by " + owner.Kind + " " + owner.Name
	}
	derived := slices.Contains([]string{
		"endpoints", "endpointslices.discovery.k8s.io", "apiservices.apiregistration.k8s.io",
	}, r.Type())
	if isBookkeeping(r) || derived && areKubernetes(managersOf(o)) {
		return "maintained by Kubernetes"
	}
	return ""
}

// holdsData reports whether an object is a claim that outlives its pods. A controller can create such a claim
// again, but not its data.
func holdsData(r kube.Ref, o metav1.Object) bool {
	return r.Is("", "persistentvolumeclaims") && converge.FateOf(r, o) != converge.Recreated
}

// whyCreated explains an object that the backup does not have; "" if nothing does.
func whyCreated(r kube.Ref, o metav1.Object) string {
	switch why, above := whyMaintained(r, o), o.GetOwnerReferences(); {
	case why != "":
		return why
	case len(above) > 0:
		return "owned by " + above[0].Kind + " " + above[0].Name
	case r.Is("", "serviceaccounts") && r.Name == "default",
		areKubernetes(managersOf(o)) && !r.Is("", "nodes"):
		return "maintained by Kubernetes"
	}
	return ""
}

func textAt(u *unstructured.Unstructured, path ...string) string {
	s, _, _ := unstructured.NestedString(u.Object, path...)
	return s
}

func hasField(u *unstructured.Unstructured, path ...string) bool {
	_, found, _ := unstructured.NestedFieldNoCopy(u.Object, path...)
	return found
}

// whyDeleted explains that an object of the backup is gone; "" if it is lost. exists reports whether the
// cluster has an object with a UID. An owner or claim that is gone is judged on its own.
func whyDeleted(r kube.Ref, u *unstructured.Unstructured, exists func(uid string) bool) string {
	isGone := func(uid string) bool { return uid != "" && !exists(uid) }
	phase, above := textAt(u, "status", "phase"), u.GetOwnerReferences()
	controlled := metav1.GetControllerOfNoCopy(u) != nil
	switch why, fate := whyMaintained(r, u), converge.FateOf(r, u); {
	case fate == converge.Recreated, why != "" && !controlled:
		return why
	case fate == converge.Operated && converge.Spent(u):
		return "its operator had no more use for it"
	case r.Is("", "nodes") && slices.ContainsFunc(kube.Map(u.Object).Items("spec.taints"), isScaleDown):
		return "an autoscaler was removing it"
	case len(above) > 0 &&
		!slices.ContainsFunc(above, func(o metav1.OwnerReference) bool { return exists(string(o.UID)) }):
		return "its owner is gone"
	case r.Is("batch", "jobs") && hasField(u, "spec", "ttlSecondsAfterFinished"):
		return "it had ttlSecondsAfterFinished"
	case r.Is("", "pods") && (phase == "Succeeded" || phase == "Failed"):
		return "it had terminated"
	case r.Is("", "secrets") && textAt(u, "type") == "bootstrap.kubernetes.io/token" &&
		hasField(u, "data", "expiration"):
		return "bootstrap tokens expire"
	case r.Is("", "secrets") && isGone(u.GetAnnotations()["kubernetes.io/service-account.uid"]):
		return "its service account is gone"
	case r.Is("", "persistentvolumes") && textAt(u, "spec", "persistentVolumeReclaimPolicy") == "Delete" &&
		isGone(textAt(u, "spec", "claimRef", "uid")):
		return "its claim is gone"
	}
	return ""
}

// declaredChanges returns the differences between two versions of an object that Kubernetes has not made by
// itself. It removes the taints and finalizers of Kubernetes from both.
func declaredChanges(r kube.Ref, before, after *unstructured.Unstructured) []diff.Field {
	for _, u := range []*unstructured.Unstructured{before, after} {
		dropMarks(r, u)
	}
	followOwners(before, after)
	maintained := whyMaintained(r, before) != "" && !hasContent(r)
	sameSpec := before.GetUID() == after.GetUID() && before.GetGeneration() > 0 &&
		before.GetGeneration() == after.GetGeneration()
	judged := 0
	return slices.DeleteFunc(diff.Fields(before, after, diff.Options{}), func(f diff.Field) bool {
		if f.Path == "spec.volumeName" && f.Before != nil && holdsData(r, before) {
			return false
		}
		if movesOn(r, f, after) {
			return true
		}
		if judged++; judged > maxAttributed {
			return maintained
		}
		managers := diff.Managers(after, []diff.Field{f})
		if maintained {
			return !slices.ContainsFunc(managers, isKubectl)
		}
		// A newer API server adds defaults when it reads an object.
		defaulted := sameSpec && f.Before == nil && len(managers) == 0 && strings.HasPrefix(f.Path, "spec.")
		return defaulted || areKubernetes(managers)
	})
}

// followOwners gives the references of an object the UIDs that its owners have got when they came back.
func followOwners(before, after *unstructured.Unstructured) {
	now := after.GetOwnerReferences()
	for _, was := range kube.Map(before.Object).Items("metadata.ownerReferences") {
		for _, is := range now[:min(len(now), maxAttributed)] {
			if is.Kind == was.Text("kind") && is.Name == was.Text("name") {
				was["uid"], was["apiVersion"] = string(is.UID), is.APIVersion
			}
		}
	}
}

func isScaleDown(taint kube.Map) bool {
	return hasAnyPrefix(taint.Text("key"), "ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupt",
		"DeletionCandidateOfClusterAutoscaler")
}

// maxAttributed bounds the work for one object: finding the manager of a field parses all managed fields.
const maxAttributed = 200

// dropMarks removes list items that controllers add and remove. A removal has no field manager.
func dropMarks(r kube.Ref, u *unstructured.Unstructured) {
	u.SetFinalizers(slices.DeleteFunc(u.GetFinalizers(), func(name string) bool {
		return strings.Contains(name, "kubernetes.io/") || strings.HasPrefix(name, "external-attacher/")
	}))
	if spec, ok := u.Object["spec"].(map[string]any); ok && r.Is("", "nodes") {
		taints, _ := spec["taints"].([]any)
		spec["taints"] = slices.DeleteFunc(taints, func(item any) bool {
			taint, _ := item.(map[string]any)
			key, _ := taint["key"].(string)
			return hasAnyPrefix(key, "node.kubernetes.io/", "node.cloudprovider.kubernetes.io/",
				"node.cilium.io/") || isScaleDown(taint)
		})
	}
}

func hasAnyPrefix(s string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(s, p) })
}

// movesOn reports whether a field changes in normal operation, under any manager or none.
func movesOn(r kube.Ref, f diff.Field, after *unstructured.Unstructured) bool {
	const annotation = `metadata.annotations["`
	in := func(paths ...string) bool { return hasAnyPrefix(f.Path, paths...) }
	if in("spec.template."+annotation+`kubectl.kubernetes.io/restartedAt"]`,
		annotation+`control-plane.alpha.kubernetes.io/leader"]`,
		annotation+`deprecated.daemonset.template.generation"]`, annotation+"deployment.kubernetes.io/") {
		return true
	}
	switch r.Type() {
	case "nodes": // agents describe their node when they start
		return in("metadata.annotations")
	case "pods": // a binding, and a new sandbox
		return f.Before == nil && in("spec.nodeName", `metadata.labels["topology.kubernetes.io/`) ||
			in(annotation+"cni.projectcalico.org/", annotation+"k8s.v1.cni.cncf.io/network-status")
	case "secrets":
		return in(`metadata.labels["kubernetes.io/legacy-token-last-used"]`)
	case "persistentvolumeclaims", "persistentvolumes":
		return in(annotation+"pv.kubernetes.io/", annotation+"volume.kubernetes.io/")
	case "clusterroles.rbac.authorization.k8s.io":
		return in("rules") && hasField(after, "aggregationRule")
	case "configmaps":
		return r.Namespace == "kube-public" && r.Name == "cluster-info" && in("data.jws-kubeconfig-") ||
			r.Name == "cluster-autoscaler-status"
	}
	return false
}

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
