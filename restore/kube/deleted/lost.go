package deleted

import "etcd-steward/restore/kube"

// maxLosses is how many later deletions a removed object is remembered for, at least.
const maxLosses = 50_000

// A loss is the last deletion of an object that no controller brings back.
type loss struct {
	object   kube.Ref
	cause    *Deletion
	selected bool
}

// IsContainer reports whether an object is a namespace or a CRD.
func IsContainer(r kube.Ref) bool { return r.Is("", "namespaces") || isDefinition(r) }

func (t *Tracker) recordLoss(b beginning) {
	d, cause := b.deletion, b.deletion.cause()
	delete(t.losses, d.key)
	delete(t.olderLosses, d.key)
	if d.Routine || cause.Routine {
		return
	}
	if len(t.losses) > maxLosses {
		t.losses, t.olderLosses = map[string]loss{}, t.losses
	}
	selected := len(b.selectedBy) > 0
	d.whole = selected && IsContainer(d.Object)
	t.losses[d.key] = loss{d.Object, cause, selected}
}

// assignLosses tells the listed deletions which of their objects are still gone.
func (t *Tracker) assignLosses(losses map[string]loss) {
	for key, l := range losses {
		d := l.cause
		if v := t.objects[key]; !d.listed || v != nil && v.deletion == nil {
			continue
		}
		if d.State == Back && IsContainer(d.Object) {
			d.State = Partial
		}
		if l.selected || d.whole {
			d.Lost = append(d.Lost, l.object)
		}
	}
}
