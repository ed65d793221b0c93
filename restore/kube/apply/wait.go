package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"etcd-steward/internal/wait"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/prepare"
)

const pollInterval, maxPollInterval = 250 * time.Millisecond, 4 * time.Second

// Wait waits until all objects of an executed plan have converged in the same round, for at most d. It
// returns what has not, and reports that to progress after every round. Unchanged objects count too: an
// interrupted execution may have written them. So do the left-out objects that should reappear. The time
// that Execute has waited is part of d, and so is a moment for controllers to answer before the last round.
func (p *Plan) Wait(ctx context.Context, d time.Duration, progress func([]converge.Finding)) (
	[]converge.Finding, error,
) {
	w := &waiter{Plan: p, env: converge.Env{Kubectl: p.Client.Kubectl, LateBinding: map[string]bool{}}}
	classes := kube.Type{Group: "storage.k8s.io", Version: "v1", Resource: "storageclasses"}
	// Without the permission, a claim that waits for its first pod is reported as not bound.
	_, _ = p.Client.List(ctx, classes, api.ListOptions{}, func(u *object) error {
		w.env.LateBinding[u.GetName()] = prepare.Text(u, "volumeBindingMode") == "WaitForFirstConsumer"
		return nil
	})
	all, deadline := p.With(Created, Changed, Unchanged), time.Now().Add(d-p.waited)
	items, moment := all, p.timeToAnswer()
	for pause := pollInterval; ; pause = min(2*pause, maxPollInterval) {
		if err := wait.Sleep(ctx, min(pause, time.Until(deadline))); err != nil {
			return w.open, err
		}
		w.open, w.pending = nil, nil
		if err := forEach(ctx, items, w.checkItem); err != nil {
			return w.open, err
		}
		awaited, err := w.checkOmitted(ctx)
		if err != nil {
			return w.open, err
		}
		converge.SortFindings(w.open)
		switch over := len(w.pending) == 0 && !awaited || !time.Now().Before(deadline); {
		case over && len(items) == len(all) && moment == 0:
			for _, it := range p.WithOutcome(Awaited) {
				it.Outcome = Missing
			}
			return w.open, forEach(ctx, p.where(func(it *Item) bool { return it.unowned }), p.attachLate)
		case over:
			items, pause, moment = all, max(moment, pollInterval)/2, 0
		default:
			items = w.pending
			progress(w.open)
		}
	}
}

// timeToAnswer is zero if no controller's answer could change the verdict, and longer if one is involved.
func (p *Plan) timeToAnswer() (d time.Duration) {
	isProgram := func(manager string) bool { return !strings.HasPrefix(manager, "kubectl") }
	for _, it := range p.With(Created, Changed) {
		if it.of.Custom || slices.ContainsFunc(diff.Managers(it.live, it.Fields), isProgram) {
			return maxPollInterval
		} else if it.Action == Changed || it.hasData() {
			d = maxPollInterval / 2
		}
	}
	return d
}

// A waiter collects the results of one round.
type waiter struct {
	*Plan
	env converge.Env

	mu      sync.Mutex
	open    []converge.Finding
	pending []*Item // those for which waiting can help
}

func (w *waiter) checkItem(ctx context.Context, it *Item) error {
	f := converge.Finding{
		Check: converge.Check, State: converge.Failed, Component: converge.Controller, Object: it.Object,
	}
	now, err := w.getLive(ctx, it.of, it.Object)
	final, lost := true, w.lostFields(it, now, w.isAutoscaled(ctx, it, now))
	it.Outcome, it.lost = "", err == nil && now == nil || len(lost) > 0
	switch {
	case err != nil:
		f.State, f.Component, f.Message, final = converge.Waiting, converge.APIServer, err.Error(), false
	case now == nil && fieldsOf(it.want).Get("spec.ttlSecondsAfterFinished") != nil,
		now != nil && it.finished && converge.Finished(now):
		return nil
	case now == nil:
		f.Reason, f.Message, f.Next = "Deleted", "was deleted again", w.Command("history", it.Object)
	case it.lost:
		f.Reason, f.Message, f.Next = "Reverted", w.describeLoss(it, now, lost), w.Command("history", it.Object)
		for _, field := range lost {
			f.Evidence = append(f.Evidence, field.Path+" differs again")
		}
	default:
		f = w.judgeItem(ctx, it, now)
		final = f.Reason == "JobFailed" || f.Reason == "PodFailed"
	}
	if f.State.Blocks() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.open = append(w.open, f.Clean()); !final {
			w.pending = append(w.pending, it)
		}
	}
	return ctx.Err()
}

func (w *waiter) judgeItem(ctx context.Context, it *Item, now *object) converge.Finding {
	env := w.env
	env.Resource = it.of.Resource
	f := converge.Judge(now, env)
	switch {
	case f.State.Blocks():
		f = w.blameDependents(ctx, f, now)
		if it.stored != nil && converge.Judge(it.stored, env).State.Blocks() {
			f.Evidence = append(f.Evidence, "it had not converged at the restore point either")
		}
		return f
	case prepare.TokenAccount(now) != "" && prepare.Text(now, "data.token") == "":
		f.Component, f.Message = converge.ControllerManager, "has no token yet"
	case it.hasType(snapshots) && it.Action == Created && fieldsOf(now).Get("status") != nil &&
		!fieldsOf(now).Bool("status.readyToUse"):
		f.Component = converge.Storage
		f.Message = cmp.Or(prepare.Text(now, "status.error.message"), "is not ready to use")
	case it.of.Custom && f.Message != "suspended" && fieldsOf(it.stored).Condition("Ready").True() &&
		kube.Map(now.Object).Condition("Ready").Status == "":
		f.Component, f.Message = converge.Controller, "was Ready in the backup; no controller has reported yet"
	case it.statusDropped && f.Message != "suspended" && !fieldsOf(now).Condition("Ready").True() &&
		!fieldsOf(now).Condition("Available").True():
		it.Outcome = NotChecked
		return f
	default:
		return f
	}
	f.State, f.Reason, f.Next = converge.Waiting, converge.NotObserved, env.Command("describe", it.Object)
	return f
}

// maxInspected bounds the pods that are read to explain one workload.
const maxInspected = 200

// blameDependents explains a workload by the worst of its pods, if the user can read them.
func (w *waiter) blameDependents(ctx context.Context, f converge.Finding, owner *object) converge.Finding {
	selector := prepare.PodSelector(owner)
	if selector == "" || !converge.WaitsForDependents(f) {
		return f
	}
	var pods []converge.Finding
	o := api.ListOptions{Namespace: owner.GetNamespace(), Labels: selector, Limit: maxInspected}
	_, _ = w.Client.List(ctx, builtIn("", "Pod", true), o, func(pod *object) error {
		pods = append(pods, converge.Judge(pod, w.env))
		return nil
	})
	converge.SortFindings(pods)
	if i := slices.IndexFunc(pods, func(pod converge.Finding) bool { return pod.State.Blocks() }); i >= 0 {
		return converge.Blame(f, pods[i])
	}
	return f
}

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
