package diff

import (
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/prepare"
)

// isGenerated reports whether Kubernetes itself writes an object, or the object is nil. The objects of
// operators do not count: nothing promises that they return.
func isGenerated(o *kube.Object) bool {
	if o == nil || prepare.OmitRef(o.Ref) == prepare.Maintained {
		return true
	}
	if !o.Is("", "endpoints") {
		return converge.FateOf(o.Ref, metaOf(o)) == converge.Recreated
	}
	u, err := o.Decode()
	if err != nil {
		return false
	}
	reason, _ := prepare.Omit(u)
	return reason == prepare.Maintained
}

// declaredContent returns the fields that users declare, and whether the object is being deleted.
func declaredContent(u *unstructured.Unstructured) *unstructured.Unstructured {
	content := prepare.Content(u)
	content.SetDeletionTimestamp(u.GetDeletionTimestamp())
	if u.GetAPIVersion() == "v1" && u.GetKind() == "PersistentVolume" { // these change with every binding
		prepare.Carry(content, nil, "spec", "claimRef", "uid")
		prepare.Carry(content, nil, "spec", "claimRef", "resourceVersion")
	}
	return content
}
