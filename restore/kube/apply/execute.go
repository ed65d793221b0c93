package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"etcd-steward/internal/wait"
	"etcd-steward/restore/kube/apply/prepare"
)

// establishTime is how long API servers may take to serve a new CRD.
const establishTime = 2 * time.Minute

// Execute writes the objects that are to be created or changed, and records the outcome in their items.
// Unless the plan is partial, it stops at the first object that fails.
func (p *Plan) Execute(ctx context.Context) (err error) {
	stages := map[int][]*Item{}
	for _, it := range p.With(Created, Changed) {
		stage := 2 * prepare.Stage(it.Object)
		if it.hasType(services) && len(prepare.Addresses(it.want)) < len(prepare.Addresses(it.stored)) {
			stage++ // its new address could be one that another Service wants back
		}
		stages[stage] = append(stages[stage], it)
	}
	for _, stage := range slices.Sorted(maps.Keys(stages)) {
		if err == nil {
			deadline := time.Now().Add(establishTime)
			err = forEach(ctx, stages[stage], func(ctx context.Context, it *Item) error {
				return p.executeItem(ctx, it, deadline)
			})
		}
	}
	for _, it := range p.With(Created, Changed) {
		if it.written == nil {
			it.decide(Pending, "", "")
		}
	}
	done := p.With(Created, Changed, Unchanged)
	if err != nil {
		// The next plan lacks the namespaces, CRDs and volumes that exist. Owners may still be missing.
		done = slices.DeleteFunc(done, func(it *Item) bool {
			return it.stored != nil && len(it.stored.GetOwnerReferences()) > 0
		})
	}
	return cmp.Or(err, forEach(ctx, done, p.handBack))
}

func (p *Plan) executeItem(ctx context.Context, it *Item, deadline time.Time) error {
	if reason := it.unmetNeed(); reason != "" {
		it.decide(Failed, reason, "")
		return nil
	}
	written, err := p.sendItem(ctx, it, nil)
	for it.of.Custom && apierrors.IsNotFound(err) && time.Now().Before(deadline) {
		if err = wait.Sleep(ctx, pollInterval); err == nil {
			written, err = p.sendItem(ctx, it, nil)
		}
	}
	switch {
	case err == nil:
		it.written, it.Unvalidated = written, false
		p.noteOverridden(it, written)
		return nil
	case isRejection(err):
		if it.decide(Failed, p.rejectionText(it, err), ""); p.Partial {
			return nil
		}
		err = errors.New(it.Reason)
	}
	return fmt.Errorf("apply %s: %w", it.Object, err)
}

// handBack returns an object to the field managers and owners that it had. An unchanged object that steward
// still manages is from an interrupted execution.
func (p *Plan) handBack(ctx context.Context, it *Item) (err error) {
	now := it.written
	if now == nil && prepare.ManagedBy(it.live, manager) {
		now = it.live
	}
	if now == nil || it.stored == nil {
		return nil
	}
	uid := now.GetUID()
	var owners []metav1.OwnerReference
	if it.Action != Changed && uid != it.stored.GetUID() {
		if owners, err = p.findOwners(ctx, it); err != nil {
			return err
		}
	}
	for range maxAttempts {
		if err = p.patchOwnership(ctx, it, now, owners); !apierrors.IsConflict(err) {
			break
		}
		latest, err := p.getLive(ctx, it.of, it.Object)
		if now = latest; now == nil || now.GetUID() != uid {
			return err
		}
	}
	if isRejection(err) {
		it.addNotes("its field managers and owners were not restored: " + p.rejectionText(it, err))
		return nil
	}
	return err
}

func (p *Plan) patchOwnership(ctx context.Context, it *Item, now *object,
	owners []metav1.OwnerReference,
) error {
	send := func(field string, value any) error {
		patch, err := json.Marshal(map[string]any{"metadata": map[string]any{
			"resourceVersion": now.GetResourceVersion(), field: value,
		}})
		if err == nil {
			now, err = p.Client.Resource(it.of, it.Object.Namespace).Patch(ctx, it.Object.Name,
				types.MergePatchType, patch, metav1.PatchOptions{FieldManager: manager})
		}
		return err
	}
	if len(owners) > 0 && len(now.GetOwnerReferences()) == 0 {
		if err := send("ownerReferences", owners); err != nil {
			return err
		}
	}
	return send("managedFields", prepare.Managers(it.stored, now, manager))
}

// findOwners returns those of an object's former owners that exist, with their present UIDs.
func (p *Plan) findOwners(ctx context.Context, it *Item) (found []metav1.OwnerReference, err error) {
	for _, ref := range it.stored.GetOwnerReferences() {
		kind := schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind).GroupKind()
		t, known := p.served.FindKind(kind.Group, kind.Kind)
		if !known { // its CRD may have come with this plan
			if i := slices.IndexFunc(p.Items, func(o *Item) bool {
				return o.of.Group == kind.Group && o.of.Kind == kind.Kind
			}); i >= 0 {
				t.Type, known = p.Items[i].of, true
			}
		}
		var owner *object
		// A copy does not belong to the cluster-scoped owner of the original.
		if known && (t.Namespaced && it.of.Namespaced || !t.Namespaced && p.Into == "") {
			owner, err = p.getLive(ctx, t.Type, t.Ref(it.Object.Namespace, ref.Name))
			if err != nil && !isRejection(err) {
				return nil, err
			}
		}
		if owner == nil || owner.GetDeletionTimestamp() != nil {
			it.addNotes("is no longer owned by " + ref.Kind + " " + ref.Name)
			continue
		}
		ref.UID, ref.APIVersion = owner.GetUID(), owner.GetAPIVersion()
		found = append(found, ref)
	}
	return found, nil
}
