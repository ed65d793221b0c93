package kube

import (
	"cmp"
	"encoding/json"
	"errors"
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
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// PromoteVersion turns a value of the Go type of NewestKind(stored) into the object that API servers serve. A beta
// version becomes the stable one. An alpha version stays: the release that stores it has no stable one.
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
