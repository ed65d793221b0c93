package apply

import (
	"context"
	"slices"
	"strings"

	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/internal/owners"
)

// mustMatch reports whether the user expects an existing object to have the content of the restore point.
// An undo creates only what is missing, but that of a release or a namespace answers for all of it.
func (p *Plan) mustMatch(it *Item) bool {
	whole := it.release != nil || p.WholeNamespace() && it.fate != owners.Data
	return !it.ifMissing || p.Undo && whole
}

// Compare ends an executed plan by reading its objects again. One that the plan has not written, and that is
// not as it was at the restore point, gets the outcome Differs. A change after a write gets a note.
func (p *Plan) Compare(ctx context.Context) error {
	items := p.where(func(it *Item) bool {
		return it.hasAction(Created, Changed, Unchanged) || it.Outcome == Differs ||
			it.release != nil && it.Action == LeftOut && it.Outcome == ""
	})
	scaled := p.findScaled(p.Items)
	return forEach(ctx, items, func(ctx context.Context, it *Item) error {
		now, err := p.getLive(ctx, it.of, it.Object)
		switch {
		case isRejection(err):
			it.addNotes("could not be read again: " + p.rejectionText(it, err))
		case err != nil:
			return err
		default:
			p.compareItem(it, now, scaled[it.Object])
		}
		return nil
	})
}

// compareItem judges an item by the object that the cluster has now, which may be nil.
func (p *Plan) compareItem(it *Item, now *object, autoscaled bool) {
	gone := now == nil || now.GetDeletionTimestamp() != nil
	switch {
	case gone && fieldsOf(it.want).Get("spec.ttlSecondsAfterFinished") != nil:
	case gone && it.written != nil:
		it.addNotes("was deleted after it was written")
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
		it.decide(LeftOut, "exists", "")
		it.addNotes("has got its content back meanwhile")
	case it.Action == Unchanged && p.mustMatch(it) && !it.hasType(claims) && !it.hasType(volumes):
		// Those two change as they are bound. The live object of the plan has the server's defaults.
		fields := slices.DeleteFunc(p.differences(now, it.live), func(f diff.Field) bool {
			return autoscaled && f.Path == "spec.replicas" && replicasOf(now) > 0
		})
		if len(fields) > 0 {
			it.Outcome, it.Fields = Differs, fields
			it.decide(LeftOut, "was changed while this command ran", p.Command("apply", it.source)+" --force-conflicts")
		}
	}
}
