// Package prepare turns the objects of a backup into what can be sent to an API server. It decides which are
// left out, in which order the others go, and which of their fields must not come back.
//
// It does no I/O, and accepts objects of any shape.
package prepare

import (
	"bytes"
	"encoding/base64"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/structured-merge-diff/v7/fieldpath"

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

// Managers returns the field managers of live, with those of the stored object in place of a temporary one.
// Otherwise the next server-side apply by Helm or kubectl would conflict, and could remove no field.
func Managers(stored, live *apiObject, temporary string) []metav1.ManagedFieldsEntry {
	all := live.GetManagedFields()
	for _, e := range stored.GetManagedFields() {
		if e.APIVersion == stored.GetAPIVersion() {
			e.APIVersion = live.GetAPIVersion()
		}
		switch i := slices.IndexFunc(all, func(o metav1.ManagedFieldsEntry) bool {
			return o.Manager == e.Manager && o.Operation == e.Operation && o.Subresource == e.Subresource &&
				(o.APIVersion == e.APIVersion || o.Operation == metav1.ManagedFieldsOperationApply)
		}); {
		case e.Subresource == "status":
		case i < 0:
			all = append(all, e)
		default:
			if both, err := ownedFields(e).Union(ownedFields(all[i])).ToJSON(); err == nil {
				all[i].FieldsV1 = metav1.NewFieldsV1(string(both))
			}
		}
	}
	all = slices.DeleteFunc(all, func(e metav1.ManagedFieldsEntry) bool { return e.Manager == temporary })
	if len(all) == 0 {
		return []metav1.ManagedFieldsEntry{{}} // the server ignores an empty list
	}
	return all
}

func ownedFields(e metav1.ManagedFieldsEntry) *fieldpath.Set {
	set := &fieldpath.Set{}
	if e.FieldsV1 == nil || set.FromJSON(bytes.NewReader(e.FieldsV1.GetRawBytes())) != nil {
		return &fieldpath.Set{}
	}
	return set
}

const (
	accountUser  = "system:serviceaccount:"
	accountGroup = "system:serviceaccounts:"
	lastApplied  = "kubectl.kubernetes.io/last-applied-configuration"
)

// Rename moves a cleaned object from one namespace into another, with the service accounts that it grants
// permissions to. It returns notes on what still leads to the old namespace.
func Rename(u *apiObject, from, into string) (notes []string) {
	if kindOf(u) == "Namespace" {
		u.SetName(into)
		return nil
	}
	u.SetNamespace(into)
	switch kindOf(u) {
	case "RoleBinding.rbac.authorization.k8s.io":
		for _, subject := range itemsAt(u, "subjects") {
			renameSubject(subject, from, into)
		}
	case "Ingress.networking.k8s.io":
		notes = append(notes, "has the same hosts as the original, and may receive its traffic")
	case "Service":
		if valueAt(u, "spec", "externalIPs") != nil || Text(u, "spec.loadBalancerIP") != "" {
			notes = append(notes, "has the same external IP as the original, and may receive its traffic")
		}
	}
	for _, path := range mentions(u.Object, "", from, kindOf(u) == "Secret") {
		notes = append(notes, path[1:]+" still refers to namespace "+from)
	}
	return notes
}

// renameSubject reports whether the subject of a binding is in the namespace from, and if so moves it.
func renameSubject(subject *apiObject, from, into string) bool {
	kind, name := Text(subject, "kind"), Text(subject, "name")
	account, isAccount := strings.CutPrefix(name, accountUser+from+":")
	switch {
	case kind == "ServiceAccount" && Text(subject, "namespace") == from:
		setValue(subject, into, "namespace")
	case kind == "User" && isAccount:
		setValue(subject, accountUser+into+":"+account, "name")
	case kind == "Group" && name == accountGroup+from:
		setValue(subject, accountGroup+into, "name")
	default:
		return false
	}
	return true
}

const maxMentions, maxMentionPath = 3, 1000

// mentions returns the first paths below v whose values name a namespace, or one of its Services.
func mentions(v any, path, namespace string, secret bool) (paths []string) {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if name != lastApplied && len(path) < maxMentionPath {
				paths = append(paths, mentions(v[name], path+"."+name, namespace, secret)...)
			}
		}
	case []any:
		for _, item := range v {
			paths = append(paths, mentions(item, path, namespace, secret)...)
		}
	case string:
		if secret && strings.HasPrefix(path, ".data.") {
			plain, _ := base64.StdEncoding.DecodeString(v)
			v = string(plain)
		}
		if strings.Contains(v, "."+namespace+".svc") || strings.Contains(v, "."+namespace+":") ||
			v == namespace && strings.Contains(strings.ToLower(path), "namespace") {
			return []string{path}
		}
	}
	paths = slices.Compact(paths)
	return paths[:min(len(paths), maxMentions)]
}

// PointsInto reports whether a ClusterRoleBinding, webhook configuration, APIService or CRD refers to a
// service account or Service of a namespace.
func PointsInto(u *apiObject, namespace string) bool {
	const service = "clientConfig.service.namespace"
	return Text(u, "spec.service.namespace") == namespace ||
		Text(u, "spec.conversion.webhook."+service) == namespace ||
		slices.ContainsFunc(itemsAt(u, "webhooks"), func(w *apiObject) bool {
			return Text(w, service) == namespace
		}) ||
		slices.ContainsFunc(itemsAt(u, "subjects"), func(s *apiObject) bool {
			return renameSubject(s.DeepCopy(), namespace, namespace)
		})
}
