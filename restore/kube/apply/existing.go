package apply

import (
	"context"
	"slices"
	"strconv"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/helm"
	"etcd-steward/restore/kube/prepare"
)

// lookUpServed is lookUp in any version that the cluster serves. Every rejection counts as a denial.
func (p *planner) lookUpServed(ctx context.Context, t kube.Type, ref kube.Ref) (sighting, error) {
	served, found := p.served.Find(t.Group, t.Resource)
	if !found || served.Namespaced != (ref.Namespace != "") || !hasValidName(ref) {
		return sighting{}, nil
	}
	if slices.Contains(served.Versions, t.Version) {
		served.Version = t.Version
	}
	s, err := p.lookUp(ctx, served.Type, ref)
	if isRejection(err) {
		return sighting{denied: true}, nil
	}
	return s, err
}

// settleExisting decides on the objects that need no write, whether or not the backup's version can be read.
func (p *planner) settleExisting(ctx context.Context) error {
	err := forEach(ctx, p.With(undecided, Blocked), func(ctx context.Context, it *Item) error {
		s, err := p.lookUpServed(ctx, it.of, it.Object)
		if s.live != nil {
			p.settleItem(it, s.live)
		}
		return err
	})
	// An unreadable object has matched every selector.
	p.Items = p.where(func(it *Item) bool {
		return !it.unreadable || it.Action != Unchanged || p.Query.Selector.Matches(it.live.GetLabels())
	})
	if err == nil && len(p.Items) == 0 && !p.WholeNamespace() {
		return ErrNoObjects
	}
	return err
}

func (p *planner) settleItem(it *Item, live *object) {
	untouched := it.Object == it.source && live.GetResourceVersion() == strconv.FormatInt(it.revision, 10) &&
		(it.unreadable || live.GetUID() == it.uid && live.GetGeneration() == it.generation)
	sameVersion := it.Action == undecided && live.GetAPIVersion() == it.want.GetAPIVersion()
	omitted, _ := prepare.Omit(live)
	switch deleting := live.GetDeletionTimestamp() != nil; {
	case deleting && untouched:
		it.decide(LeftOut, "was being deleted at the restore point, and still is", p.kubectl("describe", it.Object))
	case deleting, sameVersion && (!untouched || it.hasType(claims) || it.hasType(volumes)):
		return // an untouched claim can still lack its volume
	case untouched:
		it.decide(Unchanged, "", "")
	case p.Undo && it.Action == undecided && (live.GetUID() != it.uid || p.mustMatch(it)):
		return // its content decides
	case it.ifMissing, it.unreadable && !it.named && (omitted != "" ||
		converge.FateOf(it.Object, live) == converge.OperatorData || !p.Query.Selector.Matches(live.GetLabels())):
		it.decide(LeftOut, "exists, and was written after the restore point", p.Command("history", it.source))
		it.Outcome = Exists
	case it.Action == Blocked:
		it.addNotes("exists, and was written after the restore point; --only-missing leaves it as it is")
		return
	default:
		return
	}
	it.live, it.of.Version = live, live.GroupVersionKind().Version
}

// keepExisting leaves out an object that exists with other content. It does not offer to undo an operator's
// update of its own object.
func (p *Plan) keepExisting(it *Item) {
	it.Notes, it.Outcome, it.Unvalidated = nil, Exists, false
	if it.fate == converge.OperatorData && it.live.GetUID() == it.uid && !p.mustMatch(it) {
		it.decide(LeftOut, "exists, and is kept up to date by "+it.controller.Kind+" "+it.controller.Name,
			p.Command("history", it.source))
		return
	}
	it.decide(LeftOut, "exists, and differs from the backup", p.Command("apply", it.source))
	switch {
	case p.Undo && it.live.GetUID() != it.uid:
		it.Outcome, it.Reason = Replaced, "was created again with other content"
	case p.mustMatch(it):
		it.Outcome, it.Reason = Differs, "was changed after the restore point"
	default:
		return
	}
	it.Fields, it.Next = p.differences(it.live, it.want), it.Next+" --force-conflicts"
	if helm.IsRecord(it.Object) {
		it.Next = helmAdvice(it)
	}
}

// confirmReplaced asks the server what would become of the backup's content. An object that differs only by
// defaults or by the work of a webhook is back. If the server does not say, it keeps its outcome.
func (p *Plan) confirmReplaced(ctx context.Context) error {
	differing := p.WithOutcome(Replaced, Differs)
	differing = slices.DeleteFunc(differing, func(it *Item) bool { return it.Fields == nil })
	return forEach(ctx, differing, func(ctx context.Context, it *Item) error {
		it.classic = true
		result, err := p.sendItem(ctx, it, dryRunAll)
		switch {
		case isRejection(err):
		case err != nil:
			return err
		case p.sameContent(it.live, result):
			it.Outcome, it.Fields = "", nil
			it.decide(Unchanged, "", "")
		}
		return nil
	})
}

// Lacks reports whether an object is neither created by the plan nor known to be in the cluster.
func (p *Plan) Lacks(ctx context.Context, ref kube.Ref) bool {
	if it := p.index[ref]; it != nil && it.Action == Created {
		return false
	}
	t, served := p.served.Find(ref.Group, ref.Resource)
	if !served || !hasValidName(ref) {
		return true
	}
	live, err := p.getLive(ctx, t.Type, ref)
	return err != nil || live == nil || live.GetDeletionTimestamp() != nil
}
