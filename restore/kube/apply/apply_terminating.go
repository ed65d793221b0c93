package apply

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/diff"
)

// maxHolders bounds the resources that are named for one CRD.
const maxHolders = 5

// blockTerminating blocks an item whose live object is being deleted, and names what holds that up. A CRD
// waits for its resources.
func (p *planner) blockTerminating(ctx context.Context, it *Item, live *object) error {
	finalizers := "none"
	if all := live.GetFinalizers(); len(all) > 0 {
		finalizers = strings.Join(all, ", ")
	}
	it.decide(Blocked, "is being deleted; finalizers: "+finalizers, p.kubectl("describe", it.Object))
	if err := p.explainRelease(ctx, it); err != nil {
		return err
	}
	holders := 0
	resource, group, _ := strings.Cut(it.Object.Name, ".")
	if t, served := p.served.Find(group, resource); served && it.hasType(definitions) {
		_, err := p.Client.List(ctx, t.Type, api.ListOptions{}, func(u *object) error {
			names := diff.DeclaredFinalizers(u)
			if len(names) == 0 {
				return nil
			}
			holders++
			if holders <= maxHolders {
				ref := t.Ref(u.GetNamespace(), u.GetName())
				it.addNotes("waits for " + ref.String() + ", which has the finalizer " + names[0])
				it.Steps = append(it.Steps, p.finalizerRemoval(ref, u, names[0]))
			}
			return nil
		})
		if err != nil && !isRejection(err) {
			return err
		}
	}
	if holders > maxHolders {
		it.addNotes(fmt.Sprintf("and for %d more", holders-maxHolders))
	}
	it.AwaitsCleanup = holders > 0 || len(diff.DeclaredFinalizers(live)) > 0
	if it.AwaitsCleanup {
		it.addNotes("if --partial brings back the finalizer's controller, that finishes the deletion, and can destroy data")
	}
	if holders > 0 {
		it.addNotes("if that controller is gone, skip its cleanup:")
	}
	return nil
}

// explainRelease gives a claim the steps that bring it back without a write into etcd. Its volume must stay.
func (p *planner) explainRelease(ctx context.Context, it *Item) error {
	if !it.hasType(claims) {
		return nil
	}
	d, err := p.readDeletion(ctx, it)
	if err != nil || d == nil || d.VolumeGoes {
		return err
	}
	it.addNotes("to let it go and bind its volume again, which stops the claim's pods:")
	if it.Next = ""; d.Policy != "Retain" {
		it.Steps = []string{p.kubectl("patch", d.Volume, "-p", retainPatch)}
	}
	return p.addReleaseSteps(ctx, it, d.Volume)
}

// finalizerRemoval returns the command that removes one finalizer of an object.
func (p *Plan) finalizerRemoval(ref kube.Ref, u *object, name string) string {
	patch := fmt.Sprintf(`[{"op":"test","path":"/metadata/finalizers/%d","value":%q},`+
		`{"op":"remove","path":"/metadata/finalizers/%[1]d"}]`, slices.Index(u.GetFinalizers(), name), name)
	return p.kubectl("patch", ref, "--type", "json", "-p", patch)
}
