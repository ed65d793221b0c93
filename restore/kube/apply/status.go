package apply

import (
	"context"
	"encoding/json"
	"reflect"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/prepare"
)

// finishedGate keeps the scheduler away from a finished pod.
const finishedGate = "etcd-steward/finished"

// omitFinished leaves out finished custom resources, unless their status is created together with them.
func (p *planner) omitFinished(ctx context.Context) error {
	for _, it := range p.With(undecided, Blocked) {
		if !it.finished || it.named {
			continue
		}
		s, err := p.lookUp(ctx, definitions, definitionOf(it))
		if err != nil {
			return err
		}
		if spare := p.spare[definitionOf(it)]; s.live == nil && spare != nil {
			s.live = spare.want
		}
		if !prepare.HasPlainStatus(s.live, prepare.ServedVersion(s.live, it.of.Version)) {
			it.decide(LeftOut, "finished; comes back only if you name it", p.Command("apply", it.source))
		}
	}
	return nil
}

// adjustStatus decides whether an object gets its status back. A finished Job or pod is created so that it
// cannot start before that.
func (p *Plan) adjustStatus(it *Item) {
	status, _ := it.stored.Object["status"].(map[string]any)
	if len(status) == 0 || it.want.Object["status"] != nil || converge.HoldsData(it.Object) {
		return
	}
	it.withStatus = (it.finished || it.of.Custom && p.KeepStatus) &&
		(it.live == nil || it.live.GetUID() != it.uid && prepare.ManagedBy(it.live, manager))
	it.statusDropped = it.of.Custom && !it.withStatus && (it.live == nil ||
		it.live.GetUID() != it.uid && !reflect.DeepEqual(it.live.Object["status"], it.stored.Object["status"]))
	switch {
	case it.finished && !it.of.Custom:
		holdFinished(it)
	case it.live != nil, !it.of.Custom:
	case it.finished:
		p.warnAbout(it, "had finished; its controller may start it again before its status is written")
	case !p.KeepStatus:
		it.addNotes("its status is dropped; --keep-status writes it too")
	}
}

func holdFinished(it *Item) {
	prepare.Carry(it.want, it.live, "spec", "ttlSecondsAfterFinished")
	switch {
	case it.live != nil:
		prepare.Carry(it.want, it.live, "spec", "schedulingGates")
		prepare.Carry(it.want, it.live, "spec", "suspend")
		return
	case it.Object.Is("", "pods"):
		prepare.Carry(it.want, nil, "spec", "nodeName")
		gates := []any{map[string]any{"name": finishedGate}}
		_ = unstructured.SetNestedSlice(it.want.Object, gates, "spec", "schedulingGates") // a pod has a spec
	default:
		prepare.Suspend(it.want)
	}
	it.addNotes("comes back as finished, and does not run")
	if fieldsOf(it.stored).Get("spec.ttlSecondsAfterFinished") != nil {
		it.addNotes("loses spec.ttlSecondsAfterFinished, which would delete it again")
	}
}

// writeStatus gives an object its stored status, and returns the result.
func (p *Plan) writeStatus(ctx context.Context, it *Item, now *object) (*object, error) {
	patch := &object{Object: map[string]any{}}
	patch.SetUID(now.GetUID())
	prepare.Carry(patch, it.stored, "status")
	// Generations count from 1 again. A controller would take a higher one for "nothing to do".
	if seen, counted := fieldsOf(patch).Get("status.observedGeneration").(int64); counted {
		seen = max(0, now.GetGeneration()-(it.generation-seen))
		_ = unstructured.SetNestedField(patch.Object, seen, "status", "observedGeneration") // it exists
	}
	now, err := p.sendPatch(ctx, it, patch, "status")
	if err != nil || !it.Object.Is("batch", "jobs") {
		return now, err
	}
	// The controller ignores a Job only once it has a final condition.
	if m := fieldsOf(now); !m.Condition("Complete").True() && !m.Condition("Failed").True() {
		return now, nil
	}
	delete(patch.Object, "status")
	prepare.Carry(patch, it.stored, "spec", "suspend")
	return p.sendPatch(ctx, it, patch)
}

func (p *Plan) sendPatch(ctx context.Context, it *Item, patch *object, subresource ...string,
) (*object, error) {
	body, err := json.Marshal(patch.Object)
	if err != nil {
		return nil, err
	}
	return p.Client.Resource(it.of, it.Object.Namespace).Patch(ctx, it.Object.Name, types.MergePatchType,
		body, metav1.PatchOptions{FieldManager: manager}, subresource...)
}
