package history

import (
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/helm"
)

// maxLosses is how many later deletions a removed object is remembered for, at least.
const maxLosses = 50_000

// A loss is the last deletion of an object that no controller brings back.
type loss struct {
	own, cause *Deletion
	selected   bool
	written    int64 // the revision of the object's last change
}

// IsContainer reports whether an object is a namespace or a CRD.
func IsContainer(r kube.Ref) bool { return r.Is("", "namespaces") || isDefinition(r) }

func (t *Tracker) recordLoss(b beginning) {
	d, cause := b.deletion, b.deletion.cause()
	if before := t.losses[d.key].own; before != nil {
		d.earlier = before.contents
	}
	delete(t.losses, d.key)
	delete(t.olderLosses, d.key)
	if cause.Routine || d.Routine && !helm.IsRecord(d.Object) { // old records are the history of a release
		return
	}
	if len(t.losses) > maxLosses {
		t.losses, t.olderLosses = map[string]loss{}, t.losses
	}
	selected := len(b.selectedBy) > 0
	d.whole = selected && d.hasContents()
	t.losses[d.key] = loss{d, cause, selected, b.written}
}

func (d *Deletion) hasContents() bool {
	return IsContainer(d.Object) || d.Release != kube.Release{} || d.Upgrade != nil
}

// assignLosses tells the listed deletions which of their objects are still gone, and which are replaced. It
// returns the keys whose content is needed for that.
func (t *Tracker) assignLosses(losses map[string]loss) (recreated []string) {
	for key, l := range losses {
		d, v := l.cause, t.objects[key]
		wanted := l.selected || d.whole
		if wanted && d.noteWrite(l.own.created, l.written, l.own.contents) {
			recreated = append(recreated, key)
		}
		switch {
		case !d.listed:
		case v == nil || v.deletion != nil:
			if d.State == Back && d.hasContents() {
				d.State = Partial
			}
			if wanted {
				d.Lost = append(d.Lost, l.own.Object)
			}
		case v.replaces(l.own):
			if d.State == Back || d.State == Partial {
				d.State = Replaced
			}
			if wanted {
				d.Replaced = append(d.Replaced, l.own.Object)
			}
		case v.created != l.own.created:
			recreated = append(recreated, key)
		}
	}
	return recreated
}
