package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

// planRollouts decides on the deleted workloads whose pods were older than their template. A new workload
// starts all pods from the template, and an application can upgrade the data on its volumes for good.
func (p *planner) planRollouts(ctx context.Context) error {
	for _, it := range p.With(undecided) {
		if !it.replaced || !hasOlderPods(it) {
			continue
		}
		s, err := p.lookUpServed(ctx, it.of, it.Object)
		switch {
		case err != nil:
			return err
		case s.live != nil:
		case it.Object.Is("apps", "statefulsets"), updatesOnDelete(it):
			err = p.holdRollout(ctx, it)
		default:
			p.warnAbout(it, "was in the middle of a rollout; all its pods start with "+templateImages(it))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hasOlderPods goes by the status. A paused Deployment keeps its pods, because its ReplicaSets come back.
func hasOlderPods(it *Item) bool {
	m := fieldsOf(it.stored)
	switch it.Object.Type() {
	case "statefulsets.apps", "deployments.apps":
		return !isPaused(it) && m.Int("status.updatedReplicas") < m.Int("status.replicas")
	case "daemonsets.apps":
		return m.Int("status.updatedNumberScheduled") < m.Int("status.currentNumberScheduled")
	}
	return false
}

func updatesOnDelete(it *Item) bool {
	return fieldsOf(it.stored).Text("spec.updateStrategy.type") == "OnDelete"
}

func (p *planner) holdRollout(ctx context.Context, set *Item) error {
	older, err := p.readOlderPods(ctx, set)
	if err != nil || len(older) == 0 {
		return err
	}
	var ran []string
	for _, pod := range older {
		ran = append(ran, imagesOf(fieldsOf(pod.stored), "spec"))
	}
	slices.Sort(ran)
	was, now := strings.Join(slices.Compact(ran), " or "), templateImages(set)
	if was == now {
		now += " and other settings"
	}
	held := fmt.Sprintf("%s ran %s, and its template has %s", term.Counted(len(older), "pod", "pods"), was, now)
	switch {
	case p.AdvanceRollouts:
		set.addNotes("its rollout advances: " + held)
	case p.KeepRollouts:
		set.addNotes("its rollout stays as it was: " + held)
		if !updatesOnDelete(set) {
			p.warnAbout(set, "Kubernetes forgets its earlier version: an old pod that is deleted returns updated")
		}
		for _, it := range older {
			p.addInstead(it)
			set.needs = append(set.needs, it)
		}
	default:
		set.HeldRollout = true
		set.decide(Blocked, "its rollout would advance: "+held, hint.Text{})
	}
	return nil
}

// addInstead adds an item that the plan may already have as left out.
func (p *planner) addInstead(it *Item) {
	it.ifMissing = true
	if known := p.index[it.Object]; known != nil {
		p.Items = slices.DeleteFunc(p.Items, func(other *Item) bool { return other == known })
	}
	p.addItem(it)
}

// readOlderPods returns the pods of a StatefulSet or DaemonSet that were not updated and would not come back.
func (p *planner) readOlderPods(ctx context.Context, set *Item) (older []*Item, _ error) {
	q := kube.Query{Namespace: set.source.Namespace, Types: []kube.Type{pods}}
	for o, err := range p.Backup.Objects(ctx, q) {
		if err != nil {
			return nil, err
		}
		meta, err := o.Meta()
		if err != nil || !metav1.IsControlledBy(meta, set.stored) || isUpdated(meta.Labels, set) {
			continue
		}
		pod := p.newItem(o, true)
		survives, err := p.podSurvives(ctx, pod, set)
		if err != nil {
			return nil, err
		}
		if !survives {
			older = append(older, pod)
		}
	}
	return older, nil
}

// podSurvives reports whether a pod is selected by name, or exists as an orphan that a new workload adopts.
func (p *planner) podSurvives(ctx context.Context, pod, set *Item) (bool, error) {
	if known := p.index[pod.Object]; known != nil && known.named {
		return true, nil
	}
	s, err := p.lookUpServed(ctx, pods, pod.Object)
	runs := s.live != nil && s.live.GetDeletionTimestamp() == nil
	return runs && !metav1.IsControlledBy(s.live, set.stored), err
}

func isUpdated(podLabels map[string]string, set *Item) bool {
	if set.Object.Is("apps", "statefulsets") {
		return podLabels["controller-revision-hash"] == fieldsOf(set.stored).Text("status.updateRevision")
	}
	return podLabels["pod-template-generation"] ==
		set.stored.GetAnnotations()["deprecated.daemonset.template.generation"]
}

func templateImages(it *Item) string { return imagesOf(fieldsOf(it.stored), "spec.template.spec") }

func imagesOf(m kube.Map, spec string) string {
	var images []string
	for _, c := range m.Items(spec+".initContainers", spec+".containers") {
		images = append(images, c.Text("image"))
	}
	return cmp.Or(strings.Join(images, ", "), "unknown images")
}
