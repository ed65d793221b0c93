// Package prepare turns the objects of a backup into what can be sent to an API server. It decides which are
// left out, in which order the others go, and which of their fields must not come back.
//
// It does no I/O, and accepts objects of any shape.
package prepare

import (
	"bytes"
	"encoding/base64"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

type apiObject = unstructured.Unstructured

// kindOf returns the kind with its group, as in "Job.batch". Custom resources may reuse built-in kinds.
func kindOf(u *apiObject) string { return u.GroupVersionKind().GroupKind().String() }

// Text returns a field that holds a string. It is empty if the object is nil or has no such field.
func Text(u *apiObject, path string) string {
	if u == nil {
		return ""
	}
	return kube.Map(u.Object).Text(path)
}

func valueAt(u *apiObject, path ...string) any {
	if u == nil {
		return nil
	}
	v, _, _ := unstructured.NestedFieldNoCopy(u.Object, path...)
	return v
}

// itemsAt returns the maps in a list. They share memory with the object.
func itemsAt(u *apiObject, path string) (all []*apiObject) {
	if u == nil {
		return nil
	}
	for _, item := range kube.Map(u.Object).Items(path) {
		all = append(all, &apiObject{Object: item})
	}
	return all
}

// setValue sets a field, or removes it for nil. A malformed object stays so, and the server rejects it.
func setValue(u *apiObject, v any, path ...string) {
	if v == nil {
		unstructured.RemoveNestedField(u.Object, path...)
		return
	}
	_ = unstructured.SetNestedField(u.Object, v, path...)
}

// Carry gives a field of want the value that it has in live, which may be nil.
func Carry(want, live *apiObject, path ...string) { setValue(want, valueAt(live, path...), path...) }

// fieldsIn returns the paths of fields with a common parent, which is written with dots.
func fieldsIn(parent string, names ...string) (paths [][]string) {
	for _, name := range names {
		paths = append(paths, append(strings.Split(parent, "."), name))
	}
	return paths
}

const annotations, labels = "metadata.annotations", "metadata.labels"

// assignedFields returns the fields that the cluster fills in for each incarnation of an object.
func assignedFields(u *apiObject) [][]string {
	switch kindOf(u) {
	case "Namespace":
		return append(fieldsIn(labels, "kubernetes.io/metadata.name"), []string{"spec"})
	case "Secret":
		if TokenAccount(u) != "" {
			return slices.Concat(fieldsIn("data", "token", "ca.crt", "namespace"),
				fieldsIn(annotations, "kubernetes.io/service-account.uid"),
				fieldsIn(labels, "kubernetes.io/legacy-token-last-used",
					"kubernetes.io/legacy-token-invalid-since"))
		}
	case "PersistentVolume":
		return fieldsIn(annotations, "pv.kubernetes.io/bound-by-controller")
	case "PersistentVolumeClaim":
		return fieldsIn(annotations, "pv.kubernetes.io/bind-completed",
			"pv.kubernetes.io/bound-by-controller", "volume.kubernetes.io/selected-node",
			"volume.kubernetes.io/storage-provisioner", "volume.beta.kubernetes.io/storage-provisioner")
	case "Pod":
		return append(
			fieldsIn("spec", "nodeName", "ephemeralContainers", "priority", "preemptionPolicy", "overhead"),
			fieldsIn(labels, "topology.kubernetes.io/zone", "topology.kubernetes.io/region")...)
	case "Deployment.apps":
		return fieldsIn(annotations, "deployment.kubernetes.io/revision")
	case "DaemonSet.apps":
		return fieldsIn(annotations, "deprecated.daemonset.template.generation")
	case "Job.batch":
		if manual, _ := valueAt(u, "spec", "manualSelector").(bool); !manual {
			uids := []string{"controller-uid", "batch.kubernetes.io/controller-uid"}
			return slices.Concat(fieldsIn("spec", "selector"), fieldsIn(labels, uids...),
				fieldsIn("spec.template."+labels, uids...))
		}
	case "ClusterRole.rbac.authorization.k8s.io":
		if valueAt(u, "aggregationRule") != nil {
			return [][]string{{"rules"}}
		}
	}
	return nil
}

// Content returns a copy with only what users declare. Objects with equal content need no write.
func Content(u *apiObject) *apiObject {
	out := u.DeepCopy()
	delete(out.Object, "status")
	delete(out.Object, "metadata")
	for _, name := range []string{"name", "generateName", "namespace", "labels", "annotations"} {
		Carry(out, u, "metadata", name)
	}
	for _, path := range assignedFields(u) {
		setValue(out, nil, path...)
	}
	return out
}

// Clean returns a copy of a stored object that can be created. It has no owners: the garbage collector would
// delete it for their old UIDs.
func Clean(stored *apiObject) *apiObject {
	out := Content(stored)
	if own := slices.DeleteFunc(stored.GetFinalizers(), func(name string) bool {
		return name == metav1.FinalizerDeleteDependents || name == metav1.FinalizerOrphanDependents
	}); len(own) > 0 {
		out.SetFinalizers(own)
	}
	if kindOf(stored) == "Pod" && isPinned(stored) {
		Carry(out, stored, "spec", "nodeName")
	}
	return out
}

// isPinned reports whether a pod's author chose its node. The scheduler's binding has no field manager.
func isPinned(pod *apiObject) bool {
	return slices.ContainsFunc(pod.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool {
		return e.Subresource == "" && ownedFields(e).Has(fieldpath.MakePathOrDie("spec", "nodeName"))
	})
}

// Over returns what replaces a live object: the content of want, and live's identity, owners, finalizers,
// status and assigned fields. The server rejects it if live has been written since.
func Over(want, live *apiObject) *apiObject {
	out := want.DeepCopy()
	for _, path := range append(assignedFields(want),
		fieldsIn("metadata", "uid", "resourceVersion", "ownerReferences", "finalizers")...) {
		Carry(out, live, path...)
	}
	Carry(out, live, "status")
	return out
}

// TokenAccount returns the service account whose token a Secret holds, or "".
func TokenAccount(u *apiObject) string {
	if kindOf(u) != "Secret" || Text(u, "type") != "kubernetes.io/service-account-token" {
		return ""
	}
	return u.GetAnnotations()["kubernetes.io/service-account.name"]
}

// SecretValues returns the values of a Secret, which may be nil, both in base64 and decoded.
func SecretValues(secret *apiObject) (all []string) {
	data, _ := valueAt(secret, "data").(map[string]any)
	for _, v := range data {
		encoded, _ := v.(string)
		plain, _ := base64.StdEncoding.DecodeString(encoded)
		all = append(all, encoded, string(bytes.TrimSpace(plain)))
	}
	return all
}

// Remarks returns what a user should know before an object is created again.
func Remarks(stored *apiObject) (notes []string) {
	if stored.GetDeletionTimestamp() != nil {
		notes = append(notes, "was already being deleted at the restore point")
	}
	switch {
	case TokenAccount(stored) != "":
		notes = append(notes, "gets a new token; the old one may no longer be valid")
	case kindOf(stored) == "Job.batch" && !converge.Finished(stored):
		notes = append(notes, "was unfinished at the restore point, and runs from the start")
	case hadRollouts(stored):
		notes = append(notes, "starts without earlier revisions for `kubectl rollout undo`")
	}
	return notes
}

func hadRollouts(u *apiObject) bool {
	switch kindOf(u) {
	case "Deployment.apps":
		revision := u.GetAnnotations()["deployment.kubernetes.io/revision"]
		return revision != "" && revision != "1"
	case "StatefulSet.apps", "DaemonSet.apps":
		return u.GetGeneration() > 1
	}
	return false
}
