package verify

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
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
