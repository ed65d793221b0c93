package apply

import (
	"context"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/prepare"
)

// A relative is an object of the backup in the graph of owners.
type relative struct {
	uid        types.UID
	controller *metav1.OwnerReference
	fate       converge.Fate
}

func newRelative(ref kube.Ref, m metav1.Object) relative {
	return relative{uid: m.GetUID(), controller: metav1.GetControllerOf(m), fate: converge.FateOf(ref, m)}
}

// A family has the objects that are deleted together with others.
type family struct {
	children map[types.UID][]types.UID
	refs     map[types.UID]kube.Ref
	// unreadable objects have unknown owners.
	unreadable []*Item
}

// readDependents adds what went with the selected objects that were deleted: the dependents of an owner, and
// the resources of a CRD. They are only created, never changed.
func (p *planner) readDependents(ctx context.Context) error {
	deleted, err := p.findDeleted(ctx)
	if err != nil {
		return err
	}
	roots := slices.Concat(deleted, p.where(isLeftToOwner))
	if len(roots) == 0 || p.WholeNamespace() { // its items are the whole graph
		return nil
	}
	scope := kube.Query{Namespace: roots[0].source.Namespace}
	if slices.ContainsFunc(roots, func(it *Item) bool { return it.source.Namespace != scope.Namespace }) {
		scope.Namespace = ""
	}
	f, err := p.readFamily(ctx, scope)
	if err != nil {
		return err
	}
	wanted := f.descendantsOf(deleted)
	for _, it := range deleted {
		if it.hasType(namespaces) && p.OnlyMissing {
			wanted[it.source] = true
		}
	}
	if err := p.addDependents(ctx, scope, wanted); err != nil {
		return err
	}
	return p.warnOfUnreadable(ctx, deleted, f.unreadable)
}

// readClaims adds the claims of the deleted StatefulSets in a release or a list. No chart has them, and a
// StatefulSet would create empty ones.
func (p *planner) readClaims(ctx context.Context) error {
	sets := p.where(func(it *Item) bool { return it.replaced && it.Object.Is("apps", "statefulsets") })
	if len(sets) == 0 || !p.hasList() {
		return nil
	}
	for o, err := range p.Backup.Objects(ctx, kube.Query{Types: []kube.Type{claims}}) {
		if err != nil {
			return err
		}
		generated := slices.ContainsFunc(sets, func(set *Item) bool {
			return set.source.Namespace == o.Namespace && prepare.GeneratesClaim(set.stored, o.Name)
		})
		if generated && p.index[o.Ref] == nil {
			p.addItem(p.newItem(o, false)).ifMissing = true
		}
	}
	return nil
}

// findDeleted returns the selected items whose incarnation of the backup is gone. One that exists with
// another UID may be from an interrupted execution.
func (p *planner) findDeleted(ctx context.Context) ([]*Item, error) {
	err := forEach(ctx, p.With(undecided), func(ctx context.Context, it *Item) error {
		s, err := p.lookUpServed(ctx, it.of, it.Object)
		it.replaced = s.live == nil || s.live.GetUID() != it.uid ||
			it.hasType(namespaces) && isDeleting(s.live)
		return err
	})
	return p.where(func(it *Item) bool { return it.replaced }), err
}

func (p *planner) readFamily(ctx context.Context, scope kube.Query) (*family, error) {
	f := &family{children: map[types.UID][]types.UID{}, refs: map[types.UID]kube.Ref{}}
	for o, err := range p.Backup.Objects(ctx, scope) {
		if err != nil {
			return nil, err
		}
		crd := p.index[definitions.Ref("", o.Type())]
		meta, err := o.Meta()
		if err != nil {
			if crd != nil { // its key stands in for its UID
				f.addChild(crd.uid, types.UID(o.Key), o.Ref)
			} else if o.Is("", "secrets") || o.Is("", "configmaps") {
				f.unreadable = append(f.unreadable, p.newItem(o, false))
			}
			continue
		}
		if crd != nil {
			f.addChild(crd.uid, meta.UID, o.Ref)
		}
		// The API server deletes Endpoints with their Service, whoever has written them.
		service := p.index[p.targetOf(services.Ref(o.Namespace, o.Name))]
		if service != nil && o.Is("", "endpoints") {
			f.addChild(service.uid, meta.UID, o.Ref)
		}
		for _, owner := range meta.OwnerReferences {
			f.addChild(owner.UID, meta.UID, o.Ref)
			p.relatives[meta.UID], p.owned[p.targetOf(o.Ref)] = newRelative(o.Ref, meta), true
		}
	}
	return f, nil
}

func (f *family) addChild(parent, child types.UID, ref kube.Ref) {
	f.children[parent], f.refs[child] = append(f.children[parent], child), ref
}

func (f *family) descendantsOf(items []*Item) map[kube.Ref]bool {
	var queue []types.UID
	for _, it := range items {
		queue = append(queue, f.children[it.uid]...)
	}
	found := map[kube.Ref]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		if ref := f.refs[queue[0]]; !found[ref] {
			found[ref], queue = true, append(queue, f.children[queue[0]]...)
		}
	}
	return found
}

// addDependents adds the wanted objects, and the contents of the wanted namespaces.
func (p *planner) addDependents(ctx context.Context, scope kube.Query, wanted map[kube.Ref]bool) error {
	if len(wanted) == 0 {
		return nil
	}
	for o, err := range p.Backup.Objects(ctx, scope) {
		if err != nil {
			return err
		}
		if (wanted[o.Ref] || wanted[namespaces.Ref("", o.Namespace)]) && p.index[p.targetOf(o.Ref)] == nil {
			if it := p.newItem(o, false); !it.Routine {
				it.ifMissing, it.replaced = true, true
				p.addItem(it)
			}
		}
	}
	return nil
}

// warnOfUnreadable names the deleted Secrets that may have belonged to a returning object.
func (p *planner) warnOfUnreadable(ctx context.Context, deleted, unreadable []*Item) error {
	near := map[string]bool{}
	for _, it := range slices.Concat(deleted, p.where(func(it *Item) bool { return it.of.Custom })) {
		if it.of.Group != "" { // core objects rarely own any
			near[it.Object.Namespace] = true
		}
	}
	for _, it := range unreadable {
		if !near[it.Object.Namespace] || p.index[it.Object] != nil {
			continue
		}
		switch s, err := p.lookUpServed(ctx, it.of, it.Object); {
		case err != nil:
			return err
		case s.live == nil && !s.denied:
			p.warnAbout(it, "is deleted too, and may belong to a selected object; its owners cannot be read")
			p.addItem(it).Action = LeftOut
		}
	}
	return nil
}

// controllersOf returns an item's controller in the backup, the controller of that, and so on.
func (p *planner) controllersOf(it *Item) (chain []metav1.OwnerReference) {
	for next := it.controller; next != nil && len(chain) < converge.MaxOwnerDepth; {
		chain, next = append(chain, *next), p.relativeOf(next.UID).controller
	}
	return chain
}

func (p *planner) relativeOf(uid types.UID) relative {
	if it := p.byUID[uid]; it != nil {
		return it.relative
	}
	return p.relatives[uid]
}

// requireBeforeOwners makes custom resources wait for their data. Their operator would generate it again.
func (p *planner) requireBeforeOwners(it *Item) {
	if !converge.HoldsData(it.Object) {
		return
	}
	above := p.controllersOf(it)
	if it.stored != nil {
		above = append(above, it.stored.GetOwnerReferences()...)
	}
	for _, ref := range above {
		if o := p.byUID[ref.UID]; o != nil && o.of.Custom && o.live == nil && !converge.HoldsData(o.Object) {
			o.needs = append(o.needs, it)
		}
	}
}

// offerResources says so if a CRD comes back for only some of its resources.
func (p *planner) offerResources(ctx context.Context) error {
	var q kube.Query
	others := map[*Item]int{}
	for _, it := range p.Items {
		crd := p.spare[definitionOf(it)]
		if _, known := others[crd]; !known && crd != nil && crd.Action == Created && p.Into == "" {
			others[crd], q.Types = 0, append(q.Types, it.of)
		}
	}
	if len(others) == 0 {
		return nil
	}
	for o, err := range p.Backup.Objects(ctx, q) {
		if err != nil {
			return err
		}
		if p.index[o.Ref] == nil {
			others[p.spare[definitions.Ref("", o.Resource+"."+o.Group)]]++
		}
	}
	for crd, n := range others {
		if n > 0 {
			crd.addNotes("had " + term.Counted(n, "more resource, which is", "more resources, which are") + " not selected")
			crd.Next = p.Command("apply", crd.source)
		}
	}
	return nil
}
