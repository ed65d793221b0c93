package apply

import (
	"cmp"
	"context"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/prepare"
)

const notHandedBack = "its field managers and owners were not restored: "

// handBack returns an object to the field managers and owners that it had. An unchanged object that steward
// still manages is from an interrupted execution. Any other only gets the owners that came back later.
func (p *Plan) handBack(ctx context.Context, it *Item) (err error) {
	it.postponed = ""
	now := cmp.Or(it.written, it.live)
	if now == nil || it.stored == nil {
		return nil
	}
	ours := it.written != nil || prepare.ManagedBy(now, manager)
	var former []metav1.OwnerReference
	switch {
	case it.Action == Changed, now.GetUID() == it.uid, !ours && it.Action == LeftOut:
		former = now.GetOwnerReferences() // the garbage collector may not have come yet
		former = slices.DeleteFunc(former, func(o metav1.OwnerReference) bool { return !p.recreatesOwner(o) })
		former = append(former, p.lostOwners(it)...)
	case ours, slices.ContainsFunc(it.stored.GetOwnerReferences(), func(o metav1.OwnerReference) bool {
		owner := p.byUID[o.UID]
		return p.recreatesOwner(o) || owner != nil && isLeftToOwner(owner) &&
			len(now.GetOwnerReferences()) < len(it.stored.GetOwnerReferences())
	}):
		former = it.stored.GetOwnerReferences()
	}
	if !ours && len(former) == 0 {
		return nil
	}
	if it.withStatus {
		now, err = p.writeStatus(ctx, it, now)
	}
	if err == nil {
		err = p.restoreOwnership(ctx, it, now, former, p.Patience == 0)
	}
	if p.awaitsWebhook(err) {
		it.postponed = p.rejectionText(it, err)
		return nil
	}
	return p.noteRejection(it, err)
}

// Unfinished counts the objects that an interrupted execution has written, and not handed back.
func (p *Plan) Unfinished() (n int) {
	for _, it := range append(p.With(Unchanged), p.WithOutcome(Exists, Differs)...) {
		if it.live != nil && it.stored != nil && prepare.ManagedBy(it.live, manager) {
			n++
		}
	}
	return n
}

// lostOwners returns the owners that the plan creates, and whose deletion an object has survived: as an
// orphan, or through another owner.
func (p *Plan) lostOwners(it *Item) []metav1.OwnerReference {
	if it.stored == nil || it.live == nil || it.live.GetUID() != it.uid {
		return nil
	}
	return slices.DeleteFunc(it.stored.GetOwnerReferences(), func(o metav1.OwnerReference) bool {
		present := it.live.GetOwnerReferences()
		return !p.recreatesOwner(o) || len(mergeOwners(present, []metav1.OwnerReference{o})) == len(present)
	})
}

func (p *Plan) noteLostOwners(context.Context) error {
	for _, it := range append(p.With(Changed, Unchanged), p.WithOutcome(Exists, Differs)...) {
		for _, o := range p.lostOwners(it) {
			it.addNotes("gets back its owner " + o.Kind + " " + o.Name)
		}
	}
	return nil
}

// attachLate attaches an object to the owners that controllers have created since its write.
func (p *Plan) attachLate(ctx context.Context, it *Item) error {
	now := cmp.Or(it.written, it.live)
	return p.noteRejection(it, p.restoreOwnership(ctx, it, now, it.stored.GetOwnerReferences(), true))
}

func (p *Plan) noteRejection(it *Item, err error) error {
	if !isRejection(err) {
		return err
	}
	it.addNotes(notHandedBack + p.rejectionText(it, err))
	return nil
}

// recreatesOwner reports whether a reference is to an incarnation that this plan replaces.
func (p *Plan) recreatesOwner(ref metav1.OwnerReference) bool {
	owner := p.byUID[ref.UID]
	return owner != nil && owner.Action == Created
}

// restoreOwnership attaches those of the former owners that exist. If it is the last try, it names the rest.
func (p *Plan) restoreOwnership(ctx context.Context, it *Item, now *object, former []metav1.OwnerReference,
	last bool,
) (err error) {
	var found []metav1.OwnerReference
	for _, ref := range former {
		owner, err := p.findOwner(ctx, it, ref)
		switch {
		case err != nil:
			return err
		case owner != nil:
			ref.UID, ref.APIVersion = owner.GetUID(), owner.GetAPIVersion()
			found = append(found, ref)
		case last:
			it.addNotes("is no longer owned by " + ref.Kind + " " + ref.Name)
		default:
			it.unowned = true
		}
	}
	uid := now.GetUID()
	for range maxAttempts {
		if err = p.patchOwnership(ctx, it, now, found); !apierrors.IsConflict(err) {
			break
		}
		latest, err := p.getLive(ctx, it.of, it.Object)
		if now = latest; now == nil || now.GetUID() != uid {
			return err
		}
	}
	return err
}

func (p *Plan) patchOwnership(ctx context.Context, it *Item, now *object, found []metav1.OwnerReference,
) (err error) {
	untouched := it.written != nil && p.sameContent(now, it.written)
	if all := mergeOwners(now.GetOwnerReferences(), found); len(found) > 0 {
		patch := &object{}
		patch.SetResourceVersion(now.GetResourceVersion())
		patch.SetOwnerReferences(all)
		if now, err = p.sendPatch(ctx, it, patch); err != nil {
			return err
		}
	}
	patch := &object{}
	patch.SetResourceVersion(now.GetResourceVersion())
	patch.SetManagedFields(prepare.Managers(it.stored, now, manager))
	if now, err = p.sendPatch(ctx, it, patch); err == nil && untouched {
		it.written = now // whatever differs now is the work of admission
	}
	return err
}

// mergeOwners adds or renews references. A controller that has adopted the object meanwhile keeps it.
func mergeOwners(present, found []metav1.OwnerReference) []metav1.OwnerReference {
	controls := func(o metav1.OwnerReference) bool { return o.Controller != nil && *o.Controller }
	for _, ref := range found {
		switch i := slices.IndexFunc(present, func(o metav1.OwnerReference) bool {
			return o.Name == ref.Name && converge.OwnerKind(o) == converge.OwnerKind(ref)
		}); {
		case i >= 0:
			present[i].UID = ref.UID
		case !controls(ref) || !slices.ContainsFunc(present, controls):
			present = append(present, ref)
		}
	}
	return present
}

// locateOwner returns the type and place of an item's owner. The type is zero if it is unknown.
func (p *Plan) locateOwner(it *Item, ref metav1.OwnerReference) (kube.Type, kube.Ref) {
	kind := converge.OwnerKind(ref)
	t, served := p.served.FindKind(kind.Group, kind.Kind)
	if owner := p.byUID[ref.UID]; !served && owner != nil { // its CRD may come with this plan
		t.Type = owner.of
	}
	if t.Namespaced {
		return t.Type, t.Ref(it.Object.Namespace, ref.Name)
	}
	return t.Type, t.Ref("", ref.Name)
}

// findOwner returns the present incarnation of an owner, or nil.
func (p *Plan) findOwner(ctx context.Context, it *Item, ref metav1.OwnerReference) (*object, error) {
	t, target := p.locateOwner(it, ref)
	// A copy does not belong to the cluster-scoped owner of the original.
	if t.Resource == "" || !hasValidName(target) || t.Namespaced && !it.of.Namespaced ||
		!t.Namespaced && p.Into != "" {
		return nil, nil
	}
	owner, err := p.getLive(ctx, t, target)
	switch item := p.byUID[ref.UID]; {
	case isRejection(err):
	case owner == nil:
		return nil, err
	case owner.GetDeletionTimestamp() != nil:
	case item != nil && isLeftToOwner(item) && p.isDoomed(owner): // it would take the object with it
	default:
		return owner, nil
	}
	return nil, nil
}
