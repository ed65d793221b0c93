package converge

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"etcd-steward/restore/kube"
)

// A Fate says who brings an object back.
type Fate int

const (
	// Declared objects have no controller, or a built-in one that never creates them.
	Declared Fate = iota
	// Recreated objects are replaced by Kubernetes while their owner exists and needs them.
	Recreated
	// OperatorData is an operator's object whose content the operator cannot produce again, such as a password.
	OperatorData
	// Operated objects are all others of an operator. They should reappear, perhaps under another name.
	Operated
)

// FateOf returns the fate of an object. It needs only the metadata.
func FateOf(r kube.Ref, o metav1.Object) Fate {
	owner := metav1.GetControllerOfNoCopy(o)
	switch {
	case owner == nil:
		return Declared
	case recreates(*owner, r, o):
		return Recreated
	case !Custom(OwnerKind(*owner).Group):
		return Declared
	case HoldsData(r):
		return OperatorData
	}
	return Operated
}

// HoldsData reports whether objects of a type have content that no controller can produce again.
func HoldsData(r kube.Ref) bool {
	switch r.Type() {
	case "secrets", "configmaps", "namespaces", "persistentvolumeclaims", "persistentvolumes",
		"volumesnapshots.snapshot.storage.k8s.io", "volumesnapshotcontents.snapshot.storage.k8s.io":
		return true
	}
	return false
}

// OwnerKind returns the kind of an owner.
func OwnerKind(owner metav1.OwnerReference) schema.GroupKind {
	return schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind).GroupKind()
}

// recreates lists the pairs of Kubernetes' own controllers. Where other programs use the same pair, it also
// wants the mark that Kubernetes leaves.
func recreates(owner metav1.OwnerReference, r kube.Ref, o metav1.Object) bool {
	kind := OwnerKind(owner)
	if kind.Group == "extensions" { // references outlive the upgrade that moved workloads to apps
		kind.Group = "apps"
	}
	switch kind.String() + " " + r.Type() {
	case "Deployment.apps replicasets.apps", "CronJob.batch jobs.batch",
		"ReplicaSet.apps pods", "ReplicationController pods", "StatefulSet.apps pods", "DaemonSet.apps pods",
		"Job.batch pods",
		"StatefulSet.apps controllerrevisions.apps", "DaemonSet.apps controllerrevisions.apps",
		"Node pods", "Node resourceslices.resource.k8s.io",
		"Pod resourceclaims.resource.k8s.io", "Pod podschedulingcontexts.resource.k8s.io",
		"Pod podcertificaterequests.certificates.k8s.io":
		return true
	case "Service endpointslices.discovery.k8s.io", "Endpoints endpointslices.discovery.k8s.io":
		return IsGeneratedSlice(o)
	case "Pod persistentvolumeclaims": // an ephemeral volume
		return strings.HasPrefix(r.Name, owner.Name+"-")
	}
	return false
}

// IsGeneratedSlice reports whether Kubernetes has written an EndpointSlice.
func IsGeneratedSlice(o metav1.Object) bool {
	by := o.GetLabels()["endpointslice.kubernetes.io/managed-by"]
	return by == "endpointslice-controller.k8s.io" || by == "endpointslicemirroring-controller.k8s.io"
}

// CanaryLabel marks the objects that `kube verify` creates to see controllers react, and then deletes.
const CanaryLabel = "steward-canary"
