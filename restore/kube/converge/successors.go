package converge

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"etcd-steward/restore/kube"
)

// MaxOwnerDepth bounds every walk along controllers, whose references can form a cycle.
const MaxOwnerDepth = 32

// An identity names an object across its incarnations.
type identity struct {
	kind            schema.GroupKind
	namespace, name string
}

// A Dependent is an object with the name of its controller.
type Dependent struct {
	ref         kube.Ref
	self, owner identity
}

// NewDependent describes an object whose type has the given kind.
func NewDependent(r kube.Ref, kind string, o metav1.Object) Dependent {
	d := Dependent{ref: r, self: identity{schema.GroupKind{Group: r.Group, Kind: kind}, r.Namespace, r.Name}}
	if owner := metav1.GetControllerOfNoCopy(o); owner != nil {
		d.owner = identity{OwnerKind(*owner), r.Namespace, owner.Name}
	}
	return d
}

// Successors pairs objects that only the backup has with objects that only the cluster has, one for one. A
// successor has the same type and controller. Controllers that were replaced in turn count as the same.
func Successors(gone, added []Dependent) map[kube.Ref]kube.Ref {
	candidates, pairs := byDescent(added), map[kube.Ref]kube.Ref{}
	for line, refs := range byDescent(gone) {
		for i := range min(len(refs), len(candidates[line])) {
			pairs[refs[i]] = candidates[line][i]
		}
	}
	return pairs
}

// A descent is the nearest controller that has kept its name, and the kinds on the way up to it.
type descent struct {
	from  identity
	kinds string
}

func byDescent(all []Dependent) map[descent][]kube.Ref {
	ownerOf := map[identity]identity{}
	for _, d := range all {
		ownerOf[d.self] = d.owner
	}
	groups := map[descent][]kube.Ref{}
	for _, d := range all {
		line := descent{from: d.self}
		for i := 0; i < MaxOwnerDepth && ownerOf[line.from].name != ""; i++ {
			line = descent{ownerOf[line.from], line.kinds + " " + line.from.kind.String()}
		}
		groups[line] = append(groups[line], d.ref)
	}
	return groups
}
