package apply

import (
	"context"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

func isLeftToOwner(it *Item) bool {
	return it.Action == LeftOut && it.live == nil &&
		(it.fate == converge.Recreated || it.fate == converge.Operated)
}

// omitPodRecords leaves out the locks and network endpoints of pods that are replaced. Without their pod,
// nothing would ever release them.
func (p *planner) omitPodRecords(context.Context) error {
	for _, it := range p.With(undecided) {
		refs, m := it.stored.GetOwnerReferences(), fieldsOf(it.stored)
		record := it.of.Custom && !converge.HoldsData(it.Object) || it.Object.Is("coordination.k8s.io", "leases") ||
			it.Object.Is("", "configmaps") && m.Get("data") == nil && m.Get("binaryData") == nil
		if record && it.replaced && !it.named && len(refs) == 1 && converge.OwnerKind(refs[0]).String() == "Pod" &&
			p.relativeOf(refs[0].UID).fate != converge.Declared {
			it.decide(LeftOut, "belonged to pod "+refs[0].Name+", which is not restored", p.Command("apply", it.source))
		}
	}
	return nil
}

// accountForOmitted finds out which of the objects that are left to their owners exist, which should
// reappear, and which cannot.
func (p *planner) accountForOmitted(ctx context.Context) error {
	for _, it := range p.where(isLeftToOwner) {
		if err := p.judgeProspects(ctx, it); err != nil {
			return err
		}
	}
	open := p.WithOutcome(Awaited, Missing)
	present, _, err := p.findPresent(ctx, open)
	for _, it := range open {
		if now, found := present[it.Object]; found {
			it.Outcome, it.Routine, it.Notes, it.Next = Exists, true, nil, hint.Text{}
			it.noteSuccessor(now)
		}
	}
	return err
}

// judgeProspects follows an item's controllers up to one that decides whether it can reappear.
func (p *planner) judgeProspects(ctx context.Context, it *Item) error {
	for _, ref := range p.controllersOf(it) {
		owner, name := p.byUID[ref.UID], ref.Kind+" "+ref.Name
		switch {
		case owner != nil && owner.finished, owner != nil && owner.spent && owner.Action == LeftOut:
			it.Routine = it.Routine || it.spent // its owner's row stands for it
			return nil
		case it.spent, ref.APIVersion == "v1" && ref.Kind == "Node":
			return nil
		case owner != nil && owner.Action == Blocked:
			it.Routine = owner.HeldRollout // its row says what becomes of the pods
			it.addNotes(name + " cannot be applied")
			return nil
		case owner != nil && !isLeftToOwner(owner),
			owner != nil && it.fate == converge.Recreated && owner.fate == converge.Operated:
			it.expectFromOwner()
			return nil
		}
		t, target := p.locateOwner(it, ref)
		if s, err := p.lookUpServed(ctx, t, target); err != nil || s.denied || s.live != nil {
			it.expectFromOwner()
			return err
		}
		if fate := p.relativeOf(ref.UID).fate; fate != converge.Recreated && fate != converge.Operated {
			it.addNotes(name + " does not exist, and is not selected")
			if p.WholeNamespace() && it.fate == converge.Recreated { // it has outlived its owner
				it.Next = hint.Text{}
			}
			break
		}
	}
	it.Outcome, it.Routine = Missing, false
	return nil
}

// expectFromOwner marks an item whose owner will exist. Kubernetes' own pairs need no check of their own: a
// workload converges only with its pods.
func (it *Item) expectFromOwner() {
	switch {
	case it.fate == converge.Operated:
		it.Outcome = Awaited
	case it.Object.Is("batch", "jobs"):
		it.Routine = false
		it.addNotes("this run is not repeated; the next one follows the schedule")
	}
}

func (it *Item) noteSuccessor(now kube.Ref) {
	if now != it.Object {
		it.addNotes("replaced by " + now.Name)
	}
}

// findPresent returns the items that the cluster has, each with its own Ref or that of its successor. unread
// has the rejections, by type and namespace.
func (p *Plan) findPresent(ctx context.Context, items []*Item,
) (present map[kube.Ref]kube.Ref, unread map[kube.Ref]error, _ error) {
	var gone, added []converge.Dependent
	exists, unread := map[kube.Ref]bool{}, map[kube.Ref]error{}
	for _, it := range items {
		t, list := p.servedType(it), it.of.Ref(it.Object.Namespace, "")
		see := func(m *metav1.PartialObjectMetadata) error {
			ref := t.Ref(m.Namespace, m.Name)
			if exists[ref] = !p.isDoomed(m); exists[ref] && p.index[ref] == nil && !p.owned[ref] {
				added = append(added, converge.NewDependent(ref, t.Kind, m))
			}
			return nil
		}
		if _, listed := unread[list]; !listed {
			_, err := p.Client.ListMeta(ctx, t, api.ListOptions{Namespace: list.Namespace}, see)
			if apierrors.IsNotFound(err) {
				err = nil
			}
			unread[list] = err
		}
		if unread[list] != nil && hasValidName(it.Object) { // the user may still be allowed to get it
			u, _ := p.getLive(ctx, t, it.Object)
			exists[it.Object] = u != nil && !p.isDoomed(u)
		}
		if !exists[it.Object] && isLeftToOwner(it) {
			gone = append(gone, it.descent)
		}
	}
	present = converge.Successors(gone, added)
	for _, it := range items {
		if exists[it.Object] {
			present[it.Object] = it.Object
		}
	}
	return present, unread, ctx.Err()
}

// isDoomed reports whether a live object is being deleted, or will be as garbage of a deleted controller.
func (p *Plan) isDoomed(m metav1.Object) bool {
	owner := metav1.GetControllerOfNoCopy(m)
	return m.GetDeletionTimestamp() != nil ||
		owner != nil && len(m.GetOwnerReferences()) == 1 && p.recreatesOwner(*owner)
}

// servedType returns an item's type in the cluster, or that of the backup if its CRD comes with the plan.
func (p *Plan) servedType(it *Item) kube.Type {
	if t, found := p.served.Find(it.of.Group, it.of.Resource); found {
		return t.Type
	}
	return it.of
}

// checkOmitted adds a finding for each left-out object that is not back, and reports whether to wait.
func (w *waiter) checkOmitted(ctx context.Context) (awaited bool, _ error) {
	// Those that exist take part, or their successors would count twice.
	present, unread, err := w.findPresent(ctx, slices.Concat(
		w.where(func(it *Item) bool { return it.Outcome == Exists && isLeftToOwner(it) }),
		w.WithOutcome(Awaited, Recreated, Missing)))
	for _, it := range w.WithOutcome(Awaited, Recreated, Missing) {
		f := converge.Finding{
			Check: converge.Check, State: converge.Failed, Component: converge.Controller, Object: it.Object,
			Reason: "Missing", Message: "is missing", Evidence: []string{it.Reason}, Next: it.Next,
		}
		switch now, found := present[it.Object]; {
		case found:
			it.Outcome, it.Notes = Recreated, nil
			it.noteSuccessor(now)
			f = w.judgeRecreated(ctx, it, now)
		case it.Outcome != Missing:
			it.Outcome, f.State, f.Message = Awaited, converge.Waiting, "has not reappeared"
			if err := unread[it.of.Ref(it.Object.Namespace, "")]; err != nil {
				f.State, f.Message = converge.NotChecked, err.Error()
			}
		}
		if f.State.Blocks() {
			w.open, awaited = append(w.open, f.Clean()), awaited || it.Outcome != Missing
		}
	}
	return awaited, err
}

// judgeRecreated wants an operator's workload to converge, because that accounts for its pods.
func (w *waiter) judgeRecreated(ctx context.Context, it *Item, ref kube.Ref) converge.Finding {
	if ref.Group != "apps" {
		return converge.Finding{State: converge.OK}
	}
	now, err := w.Client.Get(ctx, w.servedType(it), ref.Namespace, ref.Name)
	if err != nil {
		return converge.Finding{
			Check: converge.Check, State: converge.Waiting, Component: converge.APIServer, Object: ref,
			Message: err.Error(),
		}
	}
	return w.judgeItem(ctx, it, now)
}
