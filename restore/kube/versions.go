package kube

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	discoveryv1beta1 "k8s.io/api/discovery/v1beta1"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	networkingv1 "k8s.io/api/networking/v1"
	networkingv1beta1 "k8s.io/api/networking/v1beta1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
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

// NewestKind returns the kind whose Go type decodes a stored one. One type per family keeps the program
// small.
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

// ConvertVersion is ToServedVersion for an object that is about to be written. The notes say what was
// changed.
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

// PromoteVersion turns a value of the Go type of NewestKind(stored) into the object that API servers serve. A
// beta version becomes the stable one. An alpha version stays: the release that stores it has no stable one.
func PromoteVersion(value runtime.Object, stored schema.GroupVersionKind) (_ runtime.Object, err error) {
	kind := stored
	if strings.Contains(stored.Version, "beta") {
		kind = NewestKind(stored)
		switch o := value.(type) {
		case *discoveryv1beta1.EndpointSlice:
			kind.Version = "v1"
			value, err = promoteSlice(o)
		case *networkingv1beta1.Ingress:
			kind.Version = "v1"
			value, err = promoteIngress(o)
		case *policyv1.PodDisruptionBudget:
			promoteSelector(o.Spec.Selector)
		case *flowcontrolv1.PriorityLevelConfiguration:
			delete(o.Annotations, "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares")
			if l := o.Spec.Limited; l != nil && l.NominalConcurrencyShares == nil {
				err = errors.New("no concurrency shares") // JSON had another name for them before v1beta3
			}
		}
	}
	if err != nil {
		return nil, err
	}
	value.GetObjectKind().SetGroupVersionKind(kind)
	return value, nil
}

// copyCommon copies the fields that have the same name in both versions.
func copyCommon(from, to runtime.Object) error {
	text, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, to)
}

func promoteSlice(old *discoveryv1beta1.EndpointSlice) (runtime.Object, error) {
	slice := &discoveryv1.EndpointSlice{}
	if err := copyCommon(old, slice); err != nil {
		return nil, err
	}
	for i := range slice.Endpoints {
		e, rest := &slice.Endpoints[i], old.Endpoints[i].Topology
		if zone, ok := rest[corev1.LabelTopologyZone]; ok {
			e.Zone = &zone
			delete(rest, corev1.LabelTopologyZone)
		}
		if e.NodeName != nil && *e.NodeName == rest[corev1.LabelHostname] {
			delete(rest, corev1.LabelHostname)
		}
		e.DeprecatedTopology = rest
	}
	return slice, nil
}

func promoteIngress(old *networkingv1beta1.Ingress) (runtime.Object, error) {
	ingress := &networkingv1.Ingress{}
	if err := copyCommon(old, ingress); err != nil {
		return nil, err
	}
	if old.Spec.Backend != nil {
		ingress.Spec.DefaultBackend = new(promoteBackend(*old.Spec.Backend))
	}
	for i, rule := range old.Spec.Rules {
		if rule.HTTP == nil {
			continue
		}
		for j, was := range rule.HTTP.Paths {
			path := &ingress.Spec.Rules[i].HTTP.Paths[j]
			path.Backend = promoteBackend(was.Backend)
			path.PathType = cmp.Or(path.PathType, new(networkingv1.PathTypeImplementationSpecific))
		}
	}
	return ingress, nil
}

func promoteBackend(old networkingv1beta1.IngressBackend) networkingv1.IngressBackend {
	backend := networkingv1.IngressBackend{Resource: old.Resource}
	if old.ServiceName != "" {
		port := networkingv1.ServiceBackendPort{Name: old.ServicePort.StrVal, Number: old.ServicePort.IntVal}
		backend.Service = &networkingv1.IngressServiceBackend{Name: old.ServiceName, Port: port}
	}
	return backend
}

// promoteSelector keeps the meaning of a budget. An empty selector matches no pod in v1beta1, and all in v1.
// Each version expresses the other's meaning with a label that no pod has.
func promoteSelector(s *metav1.LabelSelector) {
	const absent = "pdb.kubernetes.io/deprecated-v1beta1-empty-selector-match"
	switch {
	case s == nil:
	case len(s.MatchLabels)+len(s.MatchExpressions) == 0:
		s.MatchExpressions = append(s.MatchExpressions,
			metav1.LabelSelectorRequirement{Key: absent, Operator: metav1.LabelSelectorOpExists})
	default:
		s.MatchExpressions = slices.DeleteFunc(s.MatchExpressions,
			func(r metav1.LabelSelectorRequirement) bool { return r.Key == absent })
	}
}

// completeSchemas makes a CRD that was created in v1beta1 valid in v1, and reports whether that was needed.
// Such a CRD needs no schema, and prunes no field.
func completeSchemas(crd Map) bool {
	if !crd.Bool("spec.preserveUnknownFields") {
		return false
	}
	delete(schemaChild(crd, "spec"), "preserveUnknownFields")
	for _, version := range crd.Items("spec.versions") {
		root := schemaChild(schemaChild(version, "schema"), "openAPIV3Schema")
		root["type"] = "object"
		keepUnknown(root)
		for name, of := range map[string]string{"apiVersion": "string", "kind": "string", "metadata": "object"} {
			if root.Get("properties."+name) != nil { // the API server validates these itself
				schemaChild(root, "properties")[name] = map[string]any{"type": of}
			}
		}
	}
	return true
}

// schemaChild returns a field that is an object, and adds it if it is missing.
func schemaChild(parent Map, name string) Map {
	m, ok := parent[name].(map[string]any)
	if !ok {
		m = map[string]any{}
		parent[name] = m
	}
	return m
}

// keepUnknown marks every level of a schema: pruning resumes within each property that is described.
func keepUnknown(schema Map) {
	of := schema.Text("type")
	if of == "object" || of == "" && !schema.Bool("x-kubernetes-int-or-string") {
		schema["x-kubernetes-preserve-unknown-fields"] = true
	}
	if of == "array" || schema["items"] != nil {
		keepUnknown(schemaChild(schema, "items"))
	}
	if values, ok := schema["additionalProperties"].(map[string]any); ok {
		keepUnknown(values)
	}
	properties, _ := schema["properties"].(map[string]any)
	for name := range properties {
		keepUnknown(schemaChild(properties, name))
	}
}
