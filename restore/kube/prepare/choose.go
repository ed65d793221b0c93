package prepare

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/input"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

const (
	otherClusterTypes = "(cluster)"
	otherTypes        = "(namespaced)"
)

// order lists types so that each comes after those that it needs. Webhooks and quotas could reject others.
var order = []string{
	"customresourcedefinitions.apiextensions.k8s.io", "namespaces",
	"clusterroles.rbac.authorization.k8s.io", otherClusterTypes,
	"limitranges", "serviceaccounts", "roles.rbac.authorization.k8s.io",
	"rolebindings.rbac.authorization.k8s.io", "secrets", "configmaps",
	"volumesnapshotcontents.snapshot.storage.k8s.io", "volumesnapshots.snapshot.storage.k8s.io",
	"persistentvolumes", "persistentvolumeclaims", "services", "networkpolicies.networking.k8s.io",
	otherTypes, "poddisruptionbudgets.policy",
	"pods", "replicationcontrollers", "replicasets.apps", "statefulsets.apps", "daemonsets.apps",
	"deployments.apps", "jobs.batch", "cronjobs.batch", "horizontalpodautoscalers.autoscaling",
	"ingresses.networking.k8s.io", "leases.coordination.k8s.io", "apiservices.apiregistration.k8s.io",
	"validatingadmissionpolicybindings.admissionregistration.k8s.io",
	"mutatingwebhookconfigurations.admissionregistration.k8s.io",
	"validatingwebhookconfigurations.admissionregistration.k8s.io", "resourcequotas",
}

// Stage returns an object's place in the order of writes. Objects of one stage can be written concurrently.
func Stage(r kube.Ref) int {
	if i := slices.Index(order, r.Type()); i >= 0 {
		return i
	}
	if r.Namespace == "" {
		return slices.Index(order, otherClusterTypes)
	}
	return slices.Index(order, otherTypes)
}

// Compare orders objects by stage, and then by name.
func Compare(a, b kube.Ref) int {
	return cmp.Or(cmp.Compare(Stage(a), Stage(b)), cmp.Compare(a.Resource, b.Resource),
		cmp.Compare(a.Group, b.Group), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
}

// Maintained is the reason to leave out an object that Kubernetes writes by itself.
const Maintained = "maintained by Kubernetes"

// OmitRef returns why an object is left out whatever it contains, or "".
func OmitRef(r kube.Ref) string {
	switch r.Type() {
	case "events", "events.events.k8s.io":
		return "records of the past"
	case "nodes", "csinodes.storage.k8s.io", "volumeattachments.storage.k8s.io",
		"ipaddresses.networking.k8s.io", "resourceslices.resource.k8s.io":
		return Maintained
	case "certificatesigningrequests.certificates.k8s.io":
		return "would be a new request in your name"
	case "configmaps":
		if r.Name == "kube-root-ca.crt" {
			return Maintained
		}
	}
	return ""
}

// Omit returns why an object is left out, or "". If ifNamed is set, it comes back when the user names it.
func Omit(u *apiObject) (reason string, ifNamed bool) {
	// The rule tells only built-in types and snapshots apart, whose plurals are regular.
	t, _ := meta.UnsafeGuessKindToResource(u.GroupVersionKind())
	fate := converge.FateOf(kube.Ref{Group: t.Group, Resource: t.Resource, Name: u.GetName()}, u)
	switch owner := metav1.GetControllerOf(u); {
	case converge.Finished(u):
		return "finished; comes back only if you name it", true
	case fate == converge.Recreated, fate == converge.Operated:
		return "controlled by " + owner.Kind + " " + owner.Name, true
	}
	switch kindOf(u) {
	case "Endpoints":
		if u.GetLabels()["endpoints.kubernetes.io/managed-by"] != "" ||
			ManagedBy(u, "kube-controller-manager") || ManagedBy(u, "kube-apiserver") {
			return Maintained, false
		}
	case "EndpointSlice.discovery.k8s.io", "ConfigMap", "Lease.coordination.k8s.io":
		if ManagedBy(u, "kube-apiserver") {
			return Maintained, false
		}
	}
	return "", false
}

// ManagedBy reports whether a field manager owns any field of an object.
func ManagedBy(u *apiObject, manager string) bool {
	return slices.ContainsFunc(itemsAt(u, "metadata.managedFields"),
		func(entry *apiObject) bool { return Text(entry, "manager") == manager })
}

// dueSoon is about how long the rest of a namespace may take to start.
const dueSoon = 10 * time.Minute

// IsDue reports whether an active CronJob has missed a run since its last one, or has one within ten minutes.
// A schedule that cannot be read counts as due.
func IsDue(cronJob *apiObject, now time.Time) bool {
	if IsSuspended(cronJob) {
		return false
	}
	zone, err := time.LoadLocation(Text(cronJob, "spec.timeZone"))
	if err != nil {
		return true
	}
	ticks, err := input.ParseSchedule(Text(cronJob, "spec.schedule"), zone)
	if err != nil {
		return true
	}
	last, err := time.Parse(time.RFC3339, Text(cronJob, "status.lastScheduleTime"))
	if err != nil {
		last = cronJob.GetCreationTimestamp().Time
	}
	return ticks.Next(last).Before(now.Add(dueSoon))
}

// IsSuspended reports whether a CronJob starts no Jobs.
func IsSuspended(cronJob *apiObject) bool {
	suspended, _ := valueAt(cronJob, "spec", "suspend").(bool)
	return suspended
}

// Suspend keeps a CronJob from starting Jobs.
func Suspend(cronJob *apiObject) { setValue(cronJob, true, "spec", "suspend") }

// ServedVersion returns the version of a CRD in which to send an object that is stored in another or the
// same one. It is "" if none is served, or if only the CRD's webhook could convert the object.
func ServedVersion(crd *apiObject, stored string) (version string) {
	for _, v := range itemsAt(crd, "spec.versions") {
		served, _ := v.Object["served"].(bool)
		storage, _ := v.Object["storage"].(bool)
		switch name := Text(v, "name"); {
		case served && name == stored:
			return stored
		case served && (storage || version == ""):
			version = name
		}
	}
	if Text(crd, "spec.conversion.strategy") == "Webhook" {
		return ""
	}
	return version
}

// HasPlainStatus reports whether the status of a CRD's objects is written like any other field.
func HasPlainStatus(crd *apiObject, version string) bool {
	return slices.ContainsFunc(itemsAt(crd, "spec.versions"), func(v *apiObject) bool {
		return Text(v, "name") == version && valueAt(v, "subresources", "status") == nil
	})
}

// IsReplaceable reports whether an object can be deleted and created again without losing a volume's data.
func IsReplaceable(r kube.Ref) bool {
	return r.Group == "rbac.authorization.k8s.io" || slices.Contains([]string{
		"configmaps", "secrets", "services", "deployments.apps", "daemonsets.apps", "jobs.batch",
	}, r.Type())
}

// PodSelector returns a label selector for the pods of a workload, or "".
func PodSelector(workload *apiObject) string {
	var terms []string
	set, _ := valueAt(workload, "spec", "template", "metadata", "labels").(map[string]any)
	for name, v := range set {
		value, _ := v.(string)
		terms = append(terms, name+"="+value)
	}
	slices.Sort(terms)
	return strings.Join(terms, ",")
}
