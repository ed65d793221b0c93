package apply

import (
	"context"
	"slices"
	"time"

	"etcd-steward/internal/wait"
	"etcd-steward/restore/kube/converge"
)

// writeAroundQuotas writes quotas after the objects that they could reject, since a namespace may have been
// above its quota. Only the workloads that lacked pods follow them: a quota may be what held those back.
func (p *Plan) writeAroundQuotas(ctx context.Context) error {
	var first, quotas, last []*Item
	limited := map[string]bool{}
	for _, it := range p.With(Created, Changed) {
		if isQuota(it) {
			quotas, limited[it.Object.Namespace] = append(quotas, it), true
		}
	}
	for _, it := range slices.DeleteFunc(p.With(Created, Changed), isQuota) {
		if limited[it.Object.Namespace] && it.stored != nil && lacksPods(it, it.stored) {
			last = append(last, it)
		} else {
			first = append(first, it)
		}
	}
	err := p.writePatiently(ctx, first)
	if err == nil && len(last) > 0 { // a quota overlooks the pods that appear during its first count
		err = p.awaitBriefly(ctx, first, lacksPods)
	}
	if err == nil {
		err = p.writePatiently(ctx, quotas)
	}
	if err != nil || len(last) == 0 {
		return err
	}
	uncounted := func(_ *Item, quota *object) bool { return fieldsOf(quota).Get("status.used") == nil }
	err = p.awaitBriefly(ctx, quotas, uncounted) // until then, the server does not enforce it
	if err != nil {
		return err
	}
	return p.writePatiently(ctx, last)
}

func isQuota(it *Item) bool { return it.Object.Is("", "resourcequotas") }

// lacksPods reports whether a version of an item is a workload with fewer pods than it wants.
func lacksPods(it *Item, u *object) bool {
	m := fieldsOf(u)
	switch it.Object.Type() {
	case "deployments.apps", "statefulsets.apps", "replicasets.apps", "replicationcontrollers":
		return m.Int("status.replicas") < m.Int("spec.replicas")
	case "daemonsets.apps":
		return m.Int("status.currentNumberScheduled") < m.Int("status.desiredNumberScheduled")
	case "jobs.batch":
		return !converge.Finished(u) && m.Int("status.active") < m.Int("spec.parallelism")
	}
	return false
}

// awaitBriefly gives controllers a moment for the written items that are pending.
func (p *Plan) awaitBriefly(ctx context.Context, items []*Item, pending func(*Item, *object) bool) error {
	deadline := time.Now().Add(admissionTime)
	for _, it := range items {
		for now := it.written; now != nil && pending(it, now) && time.Now().Before(deadline); {
			err := wait.Sleep(ctx, pollInterval)
			if err == nil {
				now, err = p.getLive(ctx, it.of, it.Object)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
