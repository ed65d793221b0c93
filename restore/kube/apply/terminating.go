package apply

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/diff"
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
		advice := hint.F("choose a revision before the deletion: %s", p.Command("history", ref))
		if p.Before != nil {
			advice = p.Before(ref)
		}
		switch {
		case whole && !p.Partial:
			return fail.Refused(err, advice)
		case p.notFound != nil:
			return fail.New(fail.Wanting, fmt.Errorf("%w: %w", p.notFound, err), advice)
		}
		p.Warnings = append(p.Warnings, err.Error()+"\n"+advice.String())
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

// maxHolders bounds the resources that are named for one CRD.
const maxHolders = 5

// blockTerminating blocks an item whose live object is being deleted, and names what holds that up. A CRD
// waits for its resources.
func (p *planner) blockTerminating(ctx context.Context, it *Item, live *object) error {
	finalizers := "none"
	if all := live.GetFinalizers(); len(all) > 0 {
		finalizers = strings.Join(all, ", ")
	}
	it.decide(Blocked, "is being deleted; finalizers: "+finalizers, p.kubectl("describe", it.Object))
	if err := p.explainRelease(ctx, it); err != nil {
		return err
	}
	holders := 0
	resource, group, _ := strings.Cut(it.Object.Name, ".")
	if t, served := p.served.Find(group, resource); served && it.hasType(definitions) {
		_, err := p.Client.List(ctx, t.Type, api.ListOptions{}, func(u *object) error {
			names := diff.DeclaredFinalizers(u)
			if len(names) == 0 {
				return nil
			}
			holders++
			if holders <= maxHolders {
				ref := t.Ref(u.GetNamespace(), u.GetName())
				it.addNotes("waits for " + ref.String() + ", which has the finalizer " + names[0])
				it.Steps = append(it.Steps, p.finalizerRemoval(ref, u, names[0]))
			}
			return nil
		})
		if err != nil && !isRejection(err) {
			return err
		}
	}
	if holders > maxHolders {
		it.addNotes(fmt.Sprintf("and for %d more", holders-maxHolders))
	}
	it.AwaitsCleanup = holders > 0 || len(diff.DeclaredFinalizers(live)) > 0
	if it.AwaitsCleanup {
		it.addNotes("if --partial brings back the finalizer's controller, that finishes the deletion, and can destroy data")
	}
	if holders > 0 {
		it.addNotes("if that controller is gone, skip its cleanup:")
	}
	return nil
}

// explainRelease gives a claim the steps that bring it back without a write into etcd. Its volume must stay.
func (p *planner) explainRelease(ctx context.Context, it *Item) error {
	if !it.hasType(claims) {
		return nil
	}
	d, err := p.readDeletion(ctx, it)
	if err != nil || d == nil || d.VolumeGoes {
		return err
	}
	it.addNotes("to let it go and bind its volume again, which stops the claim's pods:")
	it.Next = hint.Text{}
	if d.Policy != "Retain" {
		it.Steps = []hint.Text{p.kubectl("patch", d.Volume, "-p", retainPatch)}
	}
	return p.addReleaseSteps(ctx, it, d.Volume)
}

// finalizerRemoval returns the command that removes one finalizer of an object.
func (p *Plan) finalizerRemoval(ref kube.Ref, u *object, name string) hint.Text {
	patch := fmt.Sprintf(`[{"op":"test","path":"/metadata/finalizers/%d","value":%q},`+
		`{"op":"remove","path":"/metadata/finalizers/%[1]d"}]`, slices.Index(u.GetFinalizers(), name), name)
	return p.kubectl("patch", ref, "--type", "json", "-p", patch)
}
