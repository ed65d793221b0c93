package apply

import (
	"context"
	"fmt"
	"slices"

	"etcd-steward/internal/fail"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

// recordDeletion remembers a namespace or CRD that was being deleted.
func (p *planner) recordDeletion(o *kube.Object) {
	if o.Is("", namespaces.Resource) || o.Is(definitions.Group, definitions.Resource) {
		if meta, err := o.Meta(); err == nil && meta.DeletionTimestamp != nil {
			p.deleting = append(p.deleting, o.Ref)
		}
	}
}

// checkDeletions refuses a selection of a namespace or CRD that had already lost objects at the restore
// point. It warns if the selection only touches one.
func (p *planner) checkDeletions(context.Context) error {
	for _, ref := range p.deleting {
		what, whole, touched := p.overlapWith(ref)
		if !whole && !touched {
			continue
		}
		err := fmt.Errorf("%s %s was already being deleted at the restore point, so objects may be missing",
			what, printable(ref.Name))
		advice := "choose a revision before the deletion: " + p.Command("history", ref)
		if p.Before != nil {
			advice = p.Before(ref)
		}
		switch {
		case whole && !p.Partial:
			return fail.Refused(err, advice)
		case p.notFound != nil:
			return fail.New(fail.Wanting, fmt.Errorf("%w: %w", p.notFound, err), advice)
		}
		p.Warnings = append(p.Warnings, err.Error()+"\n"+advice)
	}
	return p.notFound
}

// overlapWith reports whether the selection stands for the contents of a namespace or CRD, or may have some.
func (p *planner) overlapWith(ref kube.Ref) (what string, whole, touched bool) {
	q, selected := p.Query, p.index[ref] != nil
	if p.hasList() { // it searches nothing
		q.Types = []kube.Type{namespaces}
	}
	anyType := func(match func(kube.Type) bool) bool {
		return slices.ContainsFunc(p.Queries(), func(q kube.Query) bool {
			return slices.ContainsFunc(q.Types, match)
		})
	}
	if ref.Is("", namespaces.Resource) {
		searched := (q.Namespace == "" || q.Namespace == ref.Name) &&
			(len(q.Types) == 0 || anyType(func(t kube.Type) bool { return t.Namespaced }))
		inside := slices.ContainsFunc(p.Items, func(it *Item) bool { return it.source.Namespace == ref.Name })
		return "namespace", searched && p.WholeNamespace() || selected && p.OnlyMissing && p.index[ref].named,
			searched || selected || inside
	}
	searched := anyType(func(t kube.Type) bool { return t.String() == ref.Name })
	return "CRD", selected || searched && q.Name == "", searched || len(q.Types) == 0
}

// omitDoomed leaves out the objects of a namespace that was being deleted separately. They would bring it
// back nearly empty.
func (p *planner) omitDoomed(ctx context.Context) error {
	for _, it := range p.Items {
		ref := namespaces.Ref("", it.source.Namespace)
		asked := it.named || !it.ifMissing || ref.Name == p.Query.Namespace || p.index[ref] != nil
		if asked || !slices.Contains(p.deleting, ref) {
			continue
		}
		s, err := p.lookUp(ctx, namespaces, ref)
		if err != nil {
			return err
		}
		if !s.denied && (s.live == nil || s.live.GetDeletionTimestamp() != nil) {
			it.decide(LeftOut, "its namespace was being deleted at the restore point", p.Command("history", ref))
			it.fate = converge.Declared // no controller is to be waited for
		}
	}
	return nil
}
