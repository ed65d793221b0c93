package kube

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"etcd-steward/internal/term"
)

// A family has versions of some kinds with the same fields and field numbers. The first decodes all,
// and a stored beta version is shown as the first.
type family struct{ kinds, versions []string }

func familyOf(kinds, versions string) family {
	return family{strings.Fields(kinds), strings.Fields(versions)}
}

const (
	resourceGroup = "resource.k8s.io"
	claimKinds    = "DeviceClass ResourceClaim ResourceClaimTemplate"
)

// A request for devices has its fields below "exactly" since v1beta2.
var nestedClaims, flatClaims = familyOf(claimKinds, "v1 v1beta2"), familyOf(claimKinds, "v1beta1 v1alpha3")

// families follows from the generated.proto files of k8s.io/api 0.27 to 0.37. What 1.37 has made stable
// keeps its beta version first, since most supported releases serve only that one.
var families = map[string][]family{
	"admissionregistration.k8s.io": {
		familyOf("MutatingAdmissionPolicy MutatingAdmissionPolicyBinding", "v1 v1beta1 v1alpha1"),
		familyOf("ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding", "v1 v1beta1 v1alpha1"),
		familyOf("MutatingWebhookConfiguration ValidatingWebhookConfiguration", "v1 v1beta1"),
	},
	"apiregistration.k8s.io": {familyOf("APIService", "v1 v1beta1")},
	"batch":                  {familyOf("CronJob", "v1 v1beta1")},
	"certificates.k8s.io": {
		familyOf("CertificateSigningRequest", "v1 v1beta1"),
		familyOf("ClusterTrustBundle PodCertificateRequest", "v1beta1 v1 v1alpha1"),
	},
	"coordination.k8s.io": {familyOf("Lease", "v1 v1beta1"), familyOf("LeaseCandidate", "v1beta1 v1alpha2")},
	"flowcontrol.apiserver.k8s.io": {
		familyOf("FlowSchema PriorityLevelConfiguration", "v1 v1beta3 v1beta2 v1beta1"),
	},
	"networking.k8s.io": {familyOf("IngressClass IPAddress ServiceCIDR", "v1 v1beta1 v1alpha1")},
	"node.k8s.io":       {familyOf("RuntimeClass", "v1 v1beta1")},
	"policy":            {familyOf("PodDisruptionBudget", "v1 v1beta1")},
	resourceGroup: {
		nestedClaims, flatClaims, familyOf("ResourceSlice", "v1 v1beta2"),
		familyOf("DeviceTaintRule", "v1beta2 v1 v1alpha3"),
	},
	"scheduling.k8s.io":       {familyOf("PriorityClass", "v1 v1beta1"), familyOf("PodGroup Workload", "v1beta1 v1alpha3")},
	"storagemigration.k8s.io": {familyOf("StorageVersionMigration", "v1beta1 v1")},
	"storage.k8s.io": {
		familyOf("CSIDriver CSINode StorageClass", "v1 v1beta1"),
		familyOf("CSIStorageCapacity VolumeAttachment VolumeAttributesClass", "v1 v1beta1 v1alpha1"),
	},
}

// HasLateStatus reports whether a type got its status after a supported release of Kubernetes. The Go type
// then prints a status that the older objects lack.
func HasLateStatus(group, resource string) bool {
	return group == "storage.k8s.io" && resource == "csinodes" // since 1.37
}

func (f family) has(kind schema.GroupVersionKind) bool {
	return slices.Contains(f.kinds, kind.Kind) && slices.Contains(f.versions, kind.Version)
}

// alike returns the versions that have the fields of a kind, the newest first.
func alike(kind schema.GroupVersionKind) []string {
	for _, f := range families[kind.Group] {
		if f.has(kind) {
			return f.versions
		}
	}
	return []string{kind.Version}
}

// NewestKind returns the kind whose Go type decodes a stored one. One type per family keeps the program small.
func NewestKind(stored schema.GroupVersionKind) schema.GroupVersionKind {
	if !IsAlpha(stored) {
		stored.Version = alike(stored)[0]
	}
	return stored
}

// ToServedVersion converts a decoded object in place to one of some versions. After an error it is unchanged.
func ToServedVersion(u *unstructured.Unstructured, served []string) error {
	kind := u.GroupVersionKind()
	rename := func(candidates ...string) bool {
		i := slices.IndexFunc(candidates, func(v string) bool { return slices.Contains(served, v) })
		if i >= 0 {
			u.SetGroupVersionKind(kind.GroupKind().WithVersion(candidates[i]))
		}
		return i >= 0
	}
	requests := Map(u.Object).Items("spec.devices.requests", "spec.spec.devices.requests")
	switch {
	case rename(kind.Version), rename(alike(kind)...):
	case kind.Group == resourceGroup && flatClaims.has(kind) && rename(nestedClaims.versions...):
		for _, r := range requests {
			if r.Text("deviceClassName") != "" {
				exactly := maps.Clone(r)
				delete(exactly, "name")
				maps.DeleteFunc(r, func(field string, _ any) bool { return field != "name" })
				r["exactly"] = map[string]any(exactly)
			}
			delete(r, "deviceClassName")
		}
	case kind.Group == resourceGroup && nestedClaims.has(kind) && rename(flatClaims.versions...):
		for _, r := range requests {
			exactly, _ := r["exactly"].(map[string]any)
			maps.Copy(r, exactly)
			delete(r, "exactly")
		}
	default:
		return fmt.Errorf("the cluster does not serve this type in %.200s, nor in a version with the same meaning",
			term.Clean(u.GetAPIVersion()))
	}
	return nil
}

// ConvertVersion is ToServedVersion for an object that is about to be written. The notes say what was changed.
func ConvertVersion(u *unstructured.Unstructured, served []string) (notes []string, err error) {
	stored := u.GetAPIVersion()
	if err := ToServedVersion(u, served); err != nil {
		return nil, err
	}
	if u.GetAPIVersion() != stored {
		notes = append(notes, "converted to "+u.GetAPIVersion()+", which the cluster serves")
	}
	if stored == "apiextensions.k8s.io/v1" && completeSchemas(u.Object) {
		notes = append(notes, "gets a schema that keeps unknown fields, which v1 requires in place of preserveUnknownFields")
	}
	return notes, nil
}
