package apply

import (
	"context"
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/runtime"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/prepare"
)

// An origin is what the backup says about an item. Only source and revision are known if it is unreadable.
type origin struct {
	source               kube.Ref
	revision, generation int64
	relative
	descent                            converge.Dependent
	named, unreadable, finished, spent bool
	// replaced reports that this incarnation is gone from the cluster.
	replaced bool
	// release is the selected release that it belongs to, or nil.
	release *storedRelease
}

// readSelection makes an item of every selected object.
func (p *planner) readSelection(ctx context.Context) error {
	if p.hasList() {
		return p.readList(ctx)
	}
	for _, q := range p.Queries() {
		found := p.WholeNamespace()
		for o, err := range p.Backup.Objects(ctx, q) {
			switch {
			case err != nil:
				return err
			case o.Internal():
				continue
			case p.Into != "" && o.Namespace == "":
				return fail.New(fail.Usage, fmt.Errorf("--into cannot move %s, which is in no namespace", o.Ref),
					hint.F("to copy a whole namespace: {steward kube apply -n NAMESPACE --into NEW}"))
			case p.index[p.targetOf(o.Ref)] == nil:
				p.addItem(p.newItem(o, q.Name != ""))
			}
			found = true
		}
		if !found && p.notFound == nil {
			p.notFound = &NotFoundError{q}
		}
	}
	return nil
}

// hasList reports whether objects and releases select instead of the queries.
func (o Options) hasList() bool { return len(o.Objects)+len(o.Releases) > 0 }

func (p *planner) readList(ctx context.Context) (err error) {
	p.releases, err = p.selectReleases(ctx, p.Releases)
	if err != nil {
		return err
	}
	listed := map[kube.Ref]bool{}
	for _, ref := range p.Objects {
		listed[ref] = true
	}
	for o, err := range p.Backup.Objects(ctx, kube.Query{}) {
		if err != nil {
			return err
		}
		if release := p.releaseOf(o, p.releases); release != nil || listed[o.Ref] {
			p.addItem(p.newItem(o, true)).release = release
		}
	}
	if len(p.Items) == 0 {
		return ErrNoObjects
	}
	return nil
}

func (p *planner) addItem(it *Item) *Item {
	p.Items, p.index[it.Object] = append(p.Items, it), it
	if it.uid != "" {
		p.byUID[it.uid] = it
	}
	return it
}

// targetOf returns where an object of the backup is written.
func (p *Plan) targetOf(ref kube.Ref) kube.Ref {
	switch {
	case p.Into == "":
	case ref.Namespace != "":
		ref.Namespace = p.Into
	case ref.Is("", "namespaces"):
		ref.Name = p.Into
	}
	return ref
}

// newItem decides what the backup alone can tell. The action of an item that may come back stays empty.
func (p *planner) newItem(o *kube.Object, named bool) *Item {
	it := &Item{Object: p.targetOf(o.Ref), of: p.Backup.TypeOf(o.Ref), ifMissing: p.OnlyMissing}
	it.source, it.revision, it.named = o.Ref, o.Revision, named
	if reason := prepare.OmitRef(o.Ref); reason != "" {
		it.decide(LeftOut, reason, hint.Text{})
		it.Routine = !named
		return it
	}
	meta, err := o.Meta()
	if it.unreadable = err != nil; it.unreadable {
		it.decide(Blocked, err.Error(), fail.AdviceOf(err))
		// The ciphertext is valid only under its own key.
		if provider, _ := o.Encryption(); provider == "kms" && p.PutCommand != nil && p.Into == "" {
			it.decide(Blocked, err.Error()+"; write it into etcd unread", p.PutCommand(o.Key))
		}
		return it
	}
	it.relative, it.generation = newRelative(o.Ref, meta), meta.Generation
	it.descent = converge.NewDependent(it.Object, meta.Kind, meta)
	stored, err := o.Decode()
	if err != nil {
		// The metadata may show that the object is not needed.
		fields, _ := runtime.DefaultUnstructuredConverter.ToUnstructured(meta)
		stored = &object{Object: fields}
	}
	if p.omitItem(it, stored) {
		return it
	}
	if err == nil {
		err = checkIntact(o, it.of, it.finished)
	}
	if err != nil {
		it.decide(Blocked, err.Error(), fail.AdviceOf(err))
		return it
	}
	it.stored, it.want = stored, prepare.Clean(stored)
	it.of.Version = stored.GroupVersionKind().Version
	if it.Object != o.Ref {
		it.addNotes(prepare.Rename(it.want, p.Query.Namespace, p.Into)...)
	}
	return it
}

// omitItem applies the rule of owners, and reports whether the item is left out.
func (p *planner) omitItem(it *Item, stored *object) bool {
	it.finished, it.spent = converge.Finished(stored), converge.Spent(stored)
	switch reason, ifNamed := prepare.Omit(stored); {
	case reason == "":
		// An operator may have renewed its certificate since.
		renewable := it.fate == converge.OperatorData && it.hasData()
		it.ifMissing = it.ifMissing || renewable && !it.named
	case !ifNamed:
		it.decide(LeftOut, reason, hint.Text{})
		it.Routine = !it.named
	case it.named:
		it.ifMissing = it.ifMissing || it.finished && !it.of.Custom
	case it.finished && it.of.Custom && it.fate != converge.Operated: // see omitFinished
	case it.fate == converge.Recreated && !it.spent && isPaused(p.byUID[it.controller.UID]):
		it.ifMissing = true
	default:
		it.decide(LeftOut, reason, p.Command("apply", it.source))
		it.Routine = it.fate == converge.Recreated
	}
	return it.Action == LeftOut
}

// isPaused reports whether an item, which may be nil, is a Deployment that creates no ReplicaSet.
func isPaused(it *Item) bool {
	return it != nil && it.want != nil && kube.Map(it.want.Object).Bool("spec.paused")
}

// checkIntact fails unless an object is complete, and would be written where its key says. API servers ignore
// the namespace of a cluster-scoped object: a forged key could hide a ClusterRoleBinding in a namespace.
// Of the built-in objects, only finished ones get their status back.
func checkIntact(o *kube.Object, t kube.Type, isFinished bool) error {
	switch {
	case t.Namespaced != (o.Namespace != ""):
		return fmt.Errorf("%w: its key does not fit the scope of its type", kube.ErrMalformed)
	case !hasValidName(o.Ref):
		return fmt.Errorf("%w: its name or namespace is invalid", kube.ErrMalformed)
	case isFinished && o.Lossy(), !isFinished && o.LossyWithoutStatus():
		return fail.Hint(errors.New("has fields that this steward does not know, which would be lost"),
			"install a newer steward")
	}
	return nil
}

func hasValidName(r kube.Ref) bool {
	return r.Name != "" && len(content.IsPathSegmentName(r.Name))+len(content.IsPathSegmentName(r.Namespace)) == 0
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
		needed[definitionOf(it)], needed[volumeOf(it)], needed[contentOf(it)] = true, true, true
		for _, class := range podClasses {
			needed[class.of(it)] = true
		}
	}
	q := kube.Query{Types: []kube.Type{namespaces, definitions, volumes, snapshotContents}}
	for _, class := range podClasses {
		q.Types = append(q.Types, class.Type)
	}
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
		p.recordDeletion(o)
		if needed[o.Ref] {
			it := p.newItem(o, true)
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
		reason, next := "cluster-scoped; refers to namespace "+p.Query.Namespace, hint.Text{}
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
