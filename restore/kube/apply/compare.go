package apply

import (
	"cmp"
	"context"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/diff"
)

// mustMatch reports whether the user expects an existing object to have the content of the restore point.
// An undo creates only what is missing, but that of a release or a namespace answers for all of it.
func (p *Plan) mustMatch(it *Item) bool {
	whole := it.release != nil || p.WholeNamespace() && it.fate != converge.OperatorData
	return !it.ifMissing || p.Undo && whole
}

// Compare ends an executed plan by reading its objects again. One that is not as it was at the restore point
// gets the outcome Differs, unless Wait has reported it. After a write, only lostFields count.
func (p *Plan) Compare(ctx context.Context) error {
	items := p.where(func(it *Item) bool {
		return it.hasAction(Created, Changed, Unchanged) || it.Outcome == Differs ||
			it.release != nil && it.Action == LeftOut && it.Outcome == ""
	})
	return forEach(ctx, items, func(ctx context.Context, it *Item) error {
		now, err := p.getLive(ctx, it.of, it.Object)
		switch {
		case isRejection(err):
			it.addNotes("could not be read again: " + p.rejectionText(it, err))
		case err != nil:
			return err
		default:
			p.compareItem(it, now, p.isAutoscaled(ctx, it, now))
		}
		return nil
	})
}

// compareItem judges an item by the object that the cluster has now, which may be nil.
func (p *Plan) compareItem(it *Item, now *object, autoscaled bool) {
	gone := now == nil || now.GetDeletionTimestamp() != nil
	switch lost := p.lostFields(it, now, autoscaled); {
	case it.lost, gone && fieldsOf(it.want).Get("spec.ttlSecondsAfterFinished") != nil:
	case len(lost) > 0:
		it.Outcome, it.Fields = Differs, lost
		it.decide(it.Action, p.describeLoss(it, now, lost), p.Command("history", it.Object))
	case gone && it.written != nil:
		it.Outcome, it.Fields = Differs, nil
		it.decide(it.Action, "was deleted again", p.Command("history", it.Object))
	case gone && it.stored != nil && it.stored.GetDeletionTimestamp() != nil: // as at the restore point
	case gone && p.mustMatch(it):
		it.Outcome, it.Fields = Differs, nil
		if it.live != nil { // otherwise it keeps the reason for which it was left out
			it.decide(LeftOut, "was deleted while this command ran", p.Command("apply", it.source))
		}
	case gone:
	case it.written != nil:
		if paths := p.overriddenPaths(it.written, now); len(paths) > 0 {
			it.addNotes("was changed after it was written: " + strings.Join(paths, ", "))
		}
	case it.Outcome == Differs && p.sameContent(now, it.want):
		it.Outcome, it.Fields = Exists, nil
		it.decide(LeftOut, "exists", hint.Text{})
		it.addNotes("has got its content back meanwhile")
	case it.Action == Unchanged && p.mustMatch(it) && !it.hasType(claims) && !it.hasType(volumes):
		// Those two change as they are bound. The live object of the plan has the server's defaults.
		fields := slices.DeleteFunc(p.differences(now, it.live), func(f diff.Field) bool {
			return autoscaled && f.Path == "spec.replicas"
		})
		if len(fields) > 0 {
			it.Outcome, it.Fields = Differs, fields
			it.decide(LeftOut, p.describeLoss(it, now, fields), hint.F("{%s --force-conflicts}", p.Command("apply", it.source)))
		}
	}
}

func (it *Item) hasData() bool { return it.Object.Is("", "secrets") || it.Object.Is("", "configmaps") }

// lostFields returns the changes that make a write fail: those of the data of a Secret or ConfigMap, and of
// the fields that were to change. What the server has stored already has the defaults and admission's work.
func (p *Plan) lostFields(it *Item, now *object, autoscaled bool) []diff.Field {
	written := it.written
	if p.Undo && it.Action == Unchanged && it.live.GetUID() != it.uid {
		written = it.live // by an earlier run
	}
	// Helm keeps a record's status in its data, and an operator may upgrade a release as it takes it over.
	if written == nil || now == nil || isSuperseded(&Item{Object: it.Object, stored: written, live: now}) {
		return nil
	}
	return slices.DeleteFunc(p.differences(now, written), func(f diff.Field) bool {
		switch {
		case it.hasData() && (isWithin(f.Path, "data") || isWithin(f.Path, "binaryData")):
			return false
		case it.Action != Changed, !affects(f, it.Fields), autoscaled && f.Path == "spec.replicas",
			strings.HasSuffix(f.Path, "Ref.uid"), strings.HasSuffix(f.Path, "Ref.resourceVersion"): // a binding
			return true
		}
		// Admission can give a field a new value at each write, such as the time of the last change.
		return affects(f, p.differences(it.want, written)) && affects(f, p.differences(now, it.live))
	})
}

// affects reports whether a change concerns one of the fields. Something that was added below one does not.
func affects(change diff.Field, fields []diff.Field) bool {
	return slices.ContainsFunc(fields, func(f diff.Field) bool {
		return isWithin(f.Path, change.Path) || isWithin(change.Path, f.Path) && change.After != nil
	})
}

func isWithin(path, parent string) bool {
	return strings.HasPrefix(path+".", parent+".") || strings.HasPrefix(path, parent+"[")
}

// describeLoss names the managers of changed fields, without those that handBack has copied from the backup.
func (p *Plan) describeLoss(it *Item, now *object, fields []diff.Field) string {
	now, copied, text := now.DeepCopy(), cmp.Or(it.stored, &object{}).GetManagedFields(), "was overwritten by "
	now.SetManagedFields(slices.DeleteFunc(now.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool {
		return e.Time != nil && slices.ContainsFunc(copied, func(old metav1.ManagedFieldsEntry) bool {
			return old.Manager == e.Manager && old.Time.Equal(e.Time)
		})
	}))
	if it.live != nil && p.sameContent(now, it.live) {
		text = "was changed back by "
	}
	return text + cmp.Or(strings.Join(diff.Managers(now, fields), ", "), "a client that left no field manager")
}

// isAutoscaled reports whether an autoscaler explains that the replicas have changed. For other kinds than
// Kubernetes' own, and for a user who cannot list those, the manager of the scale is the evidence.
func (p *Plan) isAutoscaled(ctx context.Context, it *Item, now *object) bool {
	if n := replicasOf(now); n == 0 || n == replicasOf(cmp.Or(it.written, it.live)) {
		return false
	}
	t, all := builtIn("autoscaling", "HorizontalPodAutoscaler", true), slices.Clone(p.Items)
	_, _ = p.Client.List(ctx, t, api.ListOptions{Namespace: it.Object.Namespace}, func(u *object) error {
		all = append(all, &Item{Object: t.Ref(u.GetNamespace(), u.GetName()), live: u})
		return nil
	})
	scales := func(e metav1.ManagedFieldsEntry) bool {
		return e.Subresource == "scale" &&
			(e.Manager == "kube-controller-manager" || strings.Contains(e.Manager, "autoscaler"))
	}
	return p.findScaled(all)[it.Object] || slices.ContainsFunc(now.GetManagedFields(), scales)
}
