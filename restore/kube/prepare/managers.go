package prepare

import (
	"bytes"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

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
