package apply

import (
	"cmp"
	"context"

	"etcd-steward/restore/kube"
)

// A podClass is a cluster-scoped type that a pod names in a field, and without which it is rejected.
type podClass struct {
	kube.Type
	field string
}

var podClasses = []podClass{
	{kube.Type{Group: "scheduling.k8s.io", Version: "v1", Resource: "priorityclasses"}, "priorityClassName"},
	{kube.Type{Group: "node.k8s.io", Version: "v1", Resource: "runtimeclasses"}, "runtimeClassName"},
}

// of returns the class of a pod or workload. Its name is empty if there is none.
func (c podClass) of(it *Item) kube.Ref {
	m := fieldsOf(it.want)
	return c.Ref("", cmp.Or(m.Text("spec."+c.field), m.Text("spec.template.spec."+c.field),
		m.Text("spec.jobTemplate.spec.template.spec."+c.field)))
}

// planClasses adds the classes that pods need, and that only the backup has.
func (p *planner) planClasses(ctx context.Context) error {
	for _, it := range p.With(undecided) {
		for _, class := range podClasses {
			ref := class.of(it)
			if p.spare[ref] == nil || !it.of.Namespaced || it.ifMissing && !it.replaced {
				continue
			}
			switch s, err := p.lookUp(ctx, class.Type, ref); {
			case err != nil:
				return err
			case s.live == nil && !s.denied:
				p.require(it, ref)
			}
		}
	}
	return nil
}
