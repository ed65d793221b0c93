package apply

import (
	"slices"

	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/prepare"
)

// adjustFinalizers keeps those that were added later, unless the plan is forced: their controllers would skip
// a cleanup.
func (p *Plan) adjustFinalizers(it *Item) {
	if it.live == nil {
		return
	}
	if it.ifMissing && (it.live.GetUID() != it.uid || !p.mustMatch(it)) {
		it.want.SetFinalizers(it.live.GetFinalizers())
	}
	for _, name := range diff.DeclaredFinalizers(it.live) {
		if !p.Force && !slices.Contains(it.want.GetFinalizers(), name) {
			it.want.SetFinalizers(append(it.want.GetFinalizers(), name))
			it.addNotes("keeps the finalizer " + name + ", which --force-conflicts would remove")
		}
	}
}

// overLive is prepare.Over with the declared finalizers of want.
func overLive(want, live *object) *object {
	out, wanted := prepare.Over(want, live), diff.DeclaredFinalizers(want)
	names := slices.DeleteFunc(live.GetFinalizers(), func(name string) bool {
		return !diff.IsBuiltInFinalizer(name) && !slices.Contains(wanted, name)
	})
	for _, name := range wanted {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	out.SetFinalizers(names)
	return out
}
