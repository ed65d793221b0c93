package converge

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
)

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
