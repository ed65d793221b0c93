package converge

import (
	"fmt"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

// A Binding is a volume with the claim that it is bound to.
type Binding struct {
	Volume kube.Ref `json:"volume"`
	Claim  kube.Ref `json:"claim"`
	// Policy is the volume's reclaim policy; empty if only the claim was read.
	Policy string `json:"reclaim_policy,omitempty"`
}

// BindingOf returns the binding of a bound claim or volume, and zero for any other object.
func BindingOf(ref kube.Ref, u kube.Map) Binding {
	if u.Text("status.phase") != "Bound" {
		return Binding{}
	}
	return NamedBinding(ref, u)
}

// NamedBinding returns the binding that a claim or a volume names, in whatever phase it is.
func NamedBinding(ref kube.Ref, u kube.Map) Binding {
	volume := kube.Ref{Resource: "persistentvolumes", Name: u.Text("spec.volumeName")}
	claim := kube.Ref{
		Resource: "persistentvolumeclaims", Namespace: u.Text("spec.claimRef.namespace"),
		Name: u.Text("spec.claimRef.name"),
	}
	switch {
	case ref.Is("", claim.Resource):
		return Binding{Volume: volume, Claim: ref}
	case ref.Is("", volume.Resource):
		return Binding{Volume: ref, Claim: claim, Policy: u.Text("spec.persistentVolumeReclaimPolicy")}
	}
	return Binding{}
}

// StoredBinding is BindingOf for an object of a backup.
func StoredBinding(o *kube.Object) Binding { return BindingOf(o.Ref, DecodeStorage(o)) }

// DecodeStorage returns nil unless the object is a claim or a volume that can be decoded.
func DecodeStorage(o *kube.Object) kube.Map {
	if o.Is("", "persistentvolumeclaims") || o.Is("", "persistentvolumes") {
		if u, err := o.Decode(); err == nil {
			return u.Object
		}
	}
	return nil
}

// Namespace is that of the claim.
func (b Binding) Namespace() kube.Ref {
	return kube.Ref{Resource: "namespaces", Name: b.Claim.Namespace}
}

// SetPolicy returns the command that gives a volume a reclaim policy.
func (e Env) SetPolicy(volume kube.Ref, policy string) hint.Text {
	return e.Command("patch", volume, "-p", fmt.Sprintf(`{"spec":{"persistentVolumeReclaimPolicy":%q}}`, policy))
}

// VolumeWarning says what the deletion of a claim, of its namespace or of its volume will do to the data, and
// when. It is empty if none of the three is being deleted.
func (e Env) VolumeWarning(b Binding, isDeleting func(kube.Ref) bool) string {
	var when string
	switch {
	case b == Binding{}:
		return ""
	case isDeleting(b.Namespace()):
		when = b.Claim.String() + " goes with its namespace, as soon as its pods have stopped"
	case isDeleting(b.Claim):
		when = b.Claim.String() + " is being deleted, and goes as soon as no pod uses it"
	case isDeleting(b.Volume):
		when = b.Volume.String() + " is being deleted, and goes as soon as " + b.Claim.String() + " is gone"
	default:
		return ""
	}
	const loss = "%s. Kubernetes then DELETES THE DATA of volume %s, %s. To keep the data: %s"
	why := "whose reclaim policy is " + b.Policy
	switch b.Policy {
	case "Retain":
		return term.Clean(fmt.Sprintf("%s. The data of volume %s stays: its reclaim policy is Retain", when, b.Volume.Name))
	case "":
		why = "if its reclaim policy is Delete"
	}
	return term.Clean(fmt.Sprintf(loss, when, b.Volume.Name, why, e.SetPolicy(b.Volume, "Retain")))
}

// DeletionWarning is VolumeWarning for what one object tells by itself.
func DeletionWarning(o *kube.Object) string {
	return Env{}.VolumeWarning(StoredBinding(o), func(ref kube.Ref) bool {
		meta, err := o.Meta()
		return ref == o.Ref && err == nil && meta.DeletionTimestamp != nil
	})
}
