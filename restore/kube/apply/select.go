package apply

import (
	"context"
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/api/validate/content"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/apply/prepare"
)

// readSelection makes an item of every selected object.
func (p *planner) readSelection(ctx context.Context) error {
	for o, err := range p.Backup.Objects(ctx, p.Query) {
		switch {
		case err != nil:
			return err
		case o.Internal():
		case p.Into != "" && o.Namespace == "":
			return fail.New(fail.Usage, fmt.Errorf("--into cannot move %s, which is in no namespace", o.Ref),
				hint.F("to copy a whole namespace: {steward kube apply -n NAMESPACE --into NEW}"))
		default:
			p.addItem(p.newItem(o))
		}
	}
	if len(p.Items) == 0 && !p.WholeNamespace() {
		return ErrNoObjects
	}
	return nil
}

func (p *planner) addItem(it *Item) *Item {
	p.Items, p.index[it.Object] = append(p.Items, it), it
	return it
}

// newItem decides what the backup alone can tell. The action of an item that may come back stays empty.
func (p *planner) newItem(o *kube.Object) *Item {
	it := &Item{Object: o.Ref, of: p.Backup.TypeOf(o.Ref)}
	switch {
	case p.Into == "":
	case o.Namespace != "":
		it.Object.Namespace = p.Into
	case it.hasType(namespaces):
		it.Object.Name = p.Into
	}
	named := p.Query.Name != ""
	if reason := prepare.OmitRef(o.Ref); reason != "" {
		it.decide(LeftOut, reason, "")
		it.Routine = !named
		return it
	}
	stored, err := o.Decode()
	if err != nil {
		it.decide(Blocked, err.Error(), fail.HintOf(err))
		return it
	}
	switch reason, ifNamed := prepare.Omit(stored); {
	case reason == "", ifNamed && (named || !p.Query.Matches(o)):
		if err := checkIntact(o, it.of); err != nil {
			it.decide(Blocked, err.Error(), fail.HintOf(err))
			break
		}
		it.stored, it.want = stored, prepare.Clean(stored)
		it.of.Version = stored.GroupVersionKind().Version
		if it.Object != o.Ref {
			it.addNotes(prepare.Rename(it.want, p.Query.Namespace, p.Into)...)
		}
	case ifNamed && (o.Is("", "secrets") || o.Is("", "configmaps")):
		it.decide(LeftOut, reason+", which may generate other data; to keep the old data, apply it first",
			p.Command("apply", o.Ref))
	default:
		it.decide(LeftOut, reason, "")
		it.Routine = !named && (reason == prepare.Maintained || len(stored.GetOwnerReferences()) > 0)
	}
	return it
}

// checkIntact fails unless an object is complete, and would be written where its key says. API servers ignore
// the namespace of a cluster-scoped object: a forged key could hide a ClusterRoleBinding in a namespace.
func checkIntact(o *kube.Object, t kube.Type) error {
	switch {
	case t.Namespaced != (o.Namespace != ""):
		return fmt.Errorf("%w: its key does not fit the scope of its type", kube.ErrMalformed)
	case len(content.IsPathSegmentName(o.Name))+len(content.IsPathSegmentName(o.Namespace)) > 0:
		return fmt.Errorf("%w: its name or namespace is invalid", kube.ErrMalformed)
	case o.Lossy():
		return fail.Hint(errors.New("has fields of a newer Kubernetes, which would be lost"),
			"install a newer steward")
	}
	return nil
}

func definitionOf(it *Item) kube.Ref { return definitions.Ref("", it.of.Resource+"."+it.of.Group) }

func volumeOf(claim *Item) kube.Ref {
	return volumes.Ref("", prepare.Text(claim.want, "spec.volumeName"))
}

// readSurroundings reads the cluster-scoped objects that the selection needs, or that point into it.
func (p *planner) readSurroundings(ctx context.Context) error {
	needed := map[kube.Ref]bool{namespaces.Ref("", p.Query.Namespace): true}
	for _, it := range p.With(undecided) {
		needed[namespaces.Ref("", it.stored.GetNamespace())] = true
		needed[definitionOf(it)], needed[volumeOf(it)] = true, true
	}
	q := kube.Query{Types: []kube.Type{namespaces, definitions, volumes}}
	if p.WholeNamespace() {
		const admission = "admissionregistration.k8s.io"
		q.Types = append(q.Types, builtIn(rbacGroup, "ClusterRoleBinding", false),
			builtIn(admission, "MutatingWebhookConfiguration", false),
			builtIn(admission, "ValidatingWebhookConfiguration", false),
			builtIn("apiregistration.k8s.io", "APIService", false))
	}
	for o, err := range p.Backup.Objects(ctx, q) {
		if err != nil {
			return err
		}
		if needed[o.Ref] {
			it := p.newItem(o)
			p.spare[it.Object] = it
		}
		if p.WholeNamespace() {
			if u, err := o.Decode(); err == nil && prepare.PointsInto(u, p.Query.Namespace) {
				p.pointing = append(p.pointing, o.Ref)
			}
		}
	}
	return nil
}

// listPointing adds the cluster-scoped objects that refer to the namespace. They are never applied with it,
// because they affect the whole cluster.
func (p *planner) listPointing(ctx context.Context) error {
	for _, ref := range p.pointing {
		if p.index[ref] != nil {
			continue
		}
		reason, next := "cluster-scoped; refers to namespace "+p.Query.Namespace, ""
		t, _ := p.served.Find(ref.Group, ref.Resource)
		switch live, err := p.getLive(ctx, t.Type, ref); {
		case p.Into != "":
			reason += ", not to " + p.Into
		case err != nil:
			reason += "; cannot be read in the cluster"
		case live == nil:
			reason, next = reason+"; no longer exists", p.Command("apply", ref)
		case !prepare.PointsInto(live, p.Query.Namespace):
			reason, next = reason+" only in the backup", p.Command("apply", ref)
		default:
			reason += "; still exists"
		}
		p.addItem(&Item{Object: ref}).decide(LeftOut, reason, next)
	}
	return ctx.Err()
}
