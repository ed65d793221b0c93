package apply

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/prepare"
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

var dryRunAll = []string{metav1.DryRunAll}

// dryRun has the server validate every write that it can, with its defaults and admission webhooks.
func (p *Plan) dryRun(ctx context.Context) error {
	created := p.With(Created)
	return forEach(ctx, p.With(Created, Changed), func(ctx context.Context, it *Item) (err error) {
		if it.live != nil {
			err = p.tryChange(ctx, it)
		} else if !it.Unvalidated {
			_, err = p.sendItem(ctx, it, dryRunAll)
		}
		switch {
		case !isRejection(err):
			return err
		case it.live == nil && slices.ContainsFunc(created, func(other *Item) bool {
			return other != it && strings.Contains(err.Error(), strconv.Quote(other.Object.Name)+" not found")
		}):
			it.Unvalidated = true // such as a pod without its service account
		case it.live == nil && p.awaitsWebhook(err):
			it.Unvalidated = true
			it.addNotes("is written once its webhook answers")
		case it.live != nil && isImmutable(err) && prepare.IsReplaceable(it.Object):
			it.decide(Blocked, p.rejectionText(it, err), p.kubectl("delete", it.Object))
			it.addNotes("cannot be changed in place: delete it, then apply again")
		default:
			it.decide(Blocked, p.rejectionText(it, err), hint.Text{})
		}
		return nil
	})
}

// tryChange finds out what an update would change, and whether server-side apply has the same result. It has
// not if another manager has set or added a field.
func (p *Plan) tryChange(ctx context.Context, it *Item) error {
	it.classic = true
	exact, err := p.sendItem(ctx, it, dryRunAll)
	if err != nil {
		it.Fields = p.differences(it.live, it.want)
		return err
	}
	it.Fields = p.differences(it.live, exact)
	switch {
	case len(it.Fields) == 0:
		it.Action = Unchanged
		p.noteOverridden(it, exact)
		return nil
	case it.stored == nil, p.ResumeCronJobs && it.Object.Is("batch", "cronjobs") && len(it.Fields) == 1 &&
		it.Fields[0].Path == "spec.suspend" && prepare.IsSuspended(it.live):
		return nil
	}
	it.classic = false
	applied, err := p.sendItem(ctx, it, dryRunAll)
	if err != nil && !isRejection(err) || err == nil && p.sameContent(applied, exact) {
		return err
	}
	it.classic = true
	changes := "changes made after the restore point"
	if managers := diff.Managers(it.live, it.Fields); len(managers) > 0 {
		changes = "changes by " + strings.Join(managers, ", ")
	}
	if p.Force || it.overwrites {
		it.addNotes("overwrites " + changes)
	} else {
		it.decide(Conflict, "would overwrite "+changes, hint.Text{})
	}
	return nil
}

// noteOverridden names the fields that the server does not store as sent, as after a mutating webhook.
func (p *Plan) noteOverridden(it *Item, result *object) {
	if paths := p.overriddenPaths(it.want, result); len(paths) > 0 {
		it.addNotes("the server overrides " + strings.Join(paths, ", "))
	}
}

// overriddenPaths returns the fields that were changed or removed. Added ones are mostly defaults.
func (p *Plan) overriddenPaths(before, after *object) (paths []string) {
	for _, f := range p.differences(before, after) {
		if f.Before != nil {
			paths = append(paths, f.Path)
		}
	}
	return paths
}

// isRejection reports whether an error concerns one object, and not the connection.
func isRejection(err error) bool {
	_, answered := errors.AsType[*apierrors.StatusError](err)
	return answered && !apierrors.IsUnauthorized(err) || errors.Is(err, errChanged)
}

// isImmutable reports whether the server rejects an update only for fields that cannot change. An object
// that is rejected for another reason could not be created again after its deletion.
func isImmutable(err error) bool {
	e, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok || !apierrors.IsInvalid(err) || e.ErrStatus.Details == nil {
		return false
	}
	causes := e.ErrStatus.Details.Causes
	return len(causes) > 0 && !slices.ContainsFunc(causes, func(c metav1.StatusCause) bool {
		return c.Field == "" || !strings.Contains(c.Message, "field is immutable") &&
			!strings.Contains(c.Message, "cannot change roleRef") &&
			!strings.Contains(c.Message, "not change once set")
	})
}

// rejectionText returns the text of an error without the values of a Secret. Webhooks and admission policies
// can quote those in any form, so their messages are withheld.
func (p *Plan) rejectionText(it *Item, err error) string {
	text := err.Error()
	if p.ShowSecrets || !it.Object.Is("", "secrets") {
		return text
	}
	for _, verdict := range []string{" denied the request: ", " denied request: "} {
		if author, _, found := strings.Cut(text, verdict); found {
			text = author + " denied the request; --show-secrets shows why"
		}
	}
	var values, pairs []string
	for _, u := range []*object{it.want, it.live} {
		values = append(values, prepare.SecretValues(u)...)
	}
	// One value can begin with another.
	slices.SortFunc(values, func(a, b string) int { return len(b) - len(a) })
	for _, v := range values {
		if len(v) > 3 { // shorter ones are parts of ordinary words
			pairs = append(pairs, v, diff.Hidden)
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}
