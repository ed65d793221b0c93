package converge

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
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
	// OperatorData is an operator's object whose content the operator cannot produce again, such as a
	// password.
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

// Finished reports whether an object is work that has ended. Without its status, it would run again.
func Finished(u *unstructured.Unstructured) bool {
	m, kind := kube.Map(u.Object), u.GroupVersionKind().GroupKind()
	switch kind.String() {
	case "Job.batch":
		return anyTrue(m, "Complete", "Failed", "SuccessCriteriaMet", "FailureTarget")
	case "Pod":
		return inPhase(m, "succeeded", "failed")
	case "CertificateRequest.cert-manager.io", "Order.acme.cert-manager.io":
		return m.Text("status.certificate") != "" || m.Text("status.failureTime") != ""
	case "ClusterServiceVersion.operators.coreos.com", "DataVolume.cdi.kubevirt.io":
		return false // their phase Succeeded means "in service"
	}
	return Custom(kind.Group) && customFinished(m)
}

// customFinished follows the common conventions. Failure alone is no end: a database can recover from it.
func customFinished(m kube.Map) bool {
	succeeded := m.Condition("Succeeded").Status
	ended := slices.ContainsFunc([]string{
		"completionTime", "completionTimestamp", "completedAt", "finishedAt", "finishTime", "endTime",
		"terminationTime",
	}, func(field string) bool { return m.Text("status."+field) != "" })
	done := succeeded == "True" || succeeded == "False" || anyTrue(m, "Complete", "Completed", "Finished") ||
		inPhase(m, "succeeded", "complete", "completed", "finished")
	switch {
	case m.Get("spec.schedule") != nil, succeeded == "Unknown", inPhase(m, "running"):
		return false
	case anyTrue(m, "Ready", "Available"):
		return done && ended
	}
	return done || ended
}

func anyTrue(m kube.Map, conditions ...string) bool {
	return slices.ContainsFunc(conditions, func(name string) bool { return m.Condition(name).True() })
}

func inPhase(m kube.Map, phases ...string) bool {
	return slices.Contains(phases, strings.ToLower(m.Text("status.phase"))) ||
		slices.Contains(phases, strings.ToLower(m.Text("status.state")))
}

// Spent reports whether an object's controller had no more use for it: it had finished, was being deleted, or
// only recorded a rollout. Such an object gets no successor.
func Spent(u *unstructured.Unstructured) bool {
	switch u.GetKind() {
	case "ControllerRevision":
		return true
	case "ReplicaSet", "ReplicationController", "MachineSet":
		if kube.Map(u.Object).Get("spec.replicas") == int64(0) {
			return true
		}
	}
	return u.GetDeletionTimestamp() != nil || Finished(u)
}

// MaxOwnerDepth bounds every walk along controllers, whose references can form a cycle.
const MaxOwnerDepth = 32

// An identity names an object across its incarnations.
type identity struct {
	kind            schema.GroupKind
	namespace, name string
}

// A Dependent is an object with the name of its controller.
type Dependent struct {
	ref         kube.Ref
	self, owner identity
}

// NewDependent describes an object whose type has the given kind.
func NewDependent(r kube.Ref, kind string, o metav1.Object) Dependent {
	d := Dependent{ref: r, self: identity{schema.GroupKind{Group: r.Group, Kind: kind}, r.Namespace, r.Name}}
	if owner := metav1.GetControllerOfNoCopy(o); owner != nil {
		d.owner = identity{OwnerKind(*owner), r.Namespace, owner.Name}
	}
	return d
}

// Successors pairs objects that only the backup has with objects that only the cluster has, one for one. A
// successor has the same type and controller. Controllers that were replaced in turn count as the same.
func Successors(gone, added []Dependent) map[kube.Ref]kube.Ref {
	candidates, pairs := byDescent(added), map[kube.Ref]kube.Ref{}
	for line, refs := range byDescent(gone) {
		for i := range min(len(refs), len(candidates[line])) {
			pairs[refs[i]] = candidates[line][i]
		}
	}
	return pairs
}

// A descent is the nearest controller that has kept its name, and the kinds on the way up to it.
type descent struct {
	from  identity
	kinds string
}

func byDescent(all []Dependent) map[descent][]kube.Ref {
	ownerOf := map[identity]identity{}
	for _, d := range all {
		ownerOf[d.self] = d.owner
	}
	groups := map[descent][]kube.Ref{}
	for _, d := range all {
		line := descent{from: d.self}
		for i := 0; i < MaxOwnerDepth && ownerOf[line.from].name != ""; i++ {
			line = descent{ownerOf[line.from], line.kinds + " " + line.from.kind.String()}
		}
		groups[line] = append(groups[line], d.ref)
	}
	return groups
}
