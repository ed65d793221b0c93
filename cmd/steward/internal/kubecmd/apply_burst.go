package kubecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/apply"
	"etcd-steward/restore/kube/history"
)

const (
	// nearby is how far an undo looks around its restore point for other deletions.
	nearby = 10 * time.Minute
	// Of those outside of the selection, it asks the cluster about maxNearby, and names namedNearby.
	maxNearby, namedNearby = 50, 3
)

// burstCommand undoes the selected deletions of a burst, from one of them to its end.
func burstCommand(first *history.Deletion, selecting []string) hint.Text {
	return hint.F("{steward kube apply %s --deleted-until %d %s}", selecting, first.Burst.Last, pointBefore(first))
}

// selectDeleted makes the plan select what was deleted between its restore point and --deleted-until.
func (r *applyRun) selectDeleted(ctx context.Context, stored *keys.Repo, of history.Selection,
	o *apply.Options,
) error {
	until := object.Revision(r.given.deletedUntil)
	if until <= r.Point.Revision {
		return r.call.Usage("--deleted-until %d is not after the restore point, revision %d", until, r.Point.Revision)
	}
	w := keys.Window{Since: point.Point{Revision: r.Point.Revision + 1}, Until: r.onTimeline(until)}
	w.Compare = true
	found, err := stored.FindDeletions(ctx, w, of)
	if err != nil {
		return err
	}
	var upgrades []hint.Text
	for _, d := range found.Deletions {
		if d.Edited > r.Point.Revision {
			r.edited = append(r.edited, term.Clean(subjectOf(d)+", or an object in it, comes back without its last "+
				"edit; the undo of that deletion alone has the edit"))
		}
		switch {
		case d.Routine || d.Before < r.Point.Revision:
		case d.Upgrade != nil && d.Upgrade.Rollback > 0:
			upgrades = append(upgrades, r.undoOf(d))
		case d.Upgrade != nil:
			o.Objects = append(o.Objects, d.Upgrade.Dropped...)
		case d.Release != kube.Release{}:
			o.Releases = append(o.Releases, d.Release)
		default:
			o.Objects = append(o.Objects, d.Object)
		}
	}
	switch {
	case len(o.Objects)+len(o.Releases) > 0:
		return nil
	case len(upgrades) > 0:
		return session.WithLines(session.Wanting("to undo that:", "the selected objects were dropped by Helm"), upgrades)
	}
	return session.Wanting(hint.F("to list the deletions: {steward kube history --deleted %s}", r.sourceFlags()),
		"nothing selected was deleted in revisions %d to %d", r.Point.Revision+1, until)
}

// onTimeline returns a point in the history of this run's restore point; its end for revision 0.
func (r *applyRun) onTimeline(revision object.Revision) point.Point {
	return point.Point{
		Timeline: r.Point.Timeline, Revision: revision, Without: strings.Join(r.given.point.Without, ","),
	}
}

// findNearby looks at the deletions around the one that the run undoes. Those of the same burst that have
// removed a part of the selected namespace, release or burst remain to be undone. Others get a note.
func (r *applyRun) findNearby(ctx context.Context, stored *keys.Repo, asOf time.Time, of history.Selection) {
	w := keys.Window{Until: r.onTimeline(object.Revision(r.given.deletedUntil)), Compare: true}
	if !asOf.IsZero() {
		w.Since = keys.ApproximateStart(asOf.Add(-nearby))
		later := w.Until
		later.Time = asOf.Add(nearby)
		_, beyond := stored.Locate(ctx, later)
		if w.Until.Revision == 0 && beyond == nil {
			w.Until = later
		}
	}
	found, err := stored.FindDeletions(ctx, w, of)
	if err != nil {
		r.Warnings = append(r.Warnings, term.Clean(fmt.Sprintf("other deletions of that time are unknown: %v", err)))
		return
	}
	planned := map[kube.Ref]bool{}
	for _, it := range r.Items {
		planned[it.Object] = true
	}
	isLeft := func(ref kube.Ref) bool { return !planned[ref] && r.Lacks(ctx, ref) }
	var left, others, beside []*history.Deletion
	bursts := map[*history.Burst]bool{}
	for _, d := range found.Deletions {
		if !r.undoesPartOf(d.Burst) {
			others = append(others, d)
			continue
		}
		if !bursts[d.Burst] {
			bursts[d.Burst], beside = true, append(beside, d.Burst.Deletions...)
		}
		lost := slices.DeleteFunc(slices.Clone(d.Lost), func(ref kube.Ref) bool {
			reclaimed := ref != d.Object && ref.Is("", "persistentvolumes") // its claim stands for it
			return reclaimed || !isLeft(ref)
		})
		if r.answersFor(d, of) && len(lost) > 0 {
			left, r.StillDeleted = append(left, d), append(r.StillDeleted, lost...)
		}
	}
	r.offerRest(left, of)
	others = slices.DeleteFunc(append(others, beside...), func(d *history.Deletion) bool {
		return d.Routine || planned[firstLoss(d)] || slices.Contains(left, d)
	})
	r.others = slices.DeleteFunc(others[:min(len(others), maxNearby)],
		func(d *history.Deletion) bool { return !isLeft(firstLoss(d)) })
}

// firstLoss returns the object that a deletion began with.
func firstLoss(d *history.Deletion) kube.Ref {
	if d.Upgrade != nil {
		return d.Upgrade.Dropped[0]
	}
	return d.Object
}

// undoesPartOf reports whether a burst, which may be nil, has a deletion that this run is meant to undo.
func (r *applyRun) undoesPartOf(b *history.Burst) bool {
	last := max(r.Point.Revision+1, object.Revision(r.given.deletedUntil))
	return b != nil && b.Last > r.Point.Revision && b.Deletions[0].Before < last
}

// answersFor reports whether the user has asked for all that a deletion of the same burst has removed from
// the selection. What a namespace or release got after the restore point was not lost by its deletion.
func (r *applyRun) answersFor(d *history.Deletion, of history.Selection) bool {
	if r.given.deletedUntil > 0 {
		return !precedesEdit(d)
	}
	return of.Types == "" && of.Query.Selector.Empty() && d.Before < r.Point.Revision
}

// offerRest finds the commands for deletions, which begin with the newest. One earlier restore point has what
// was deleted before this run's. An object that was also created during the burst needs its own.
func (r *applyRun) offerRest(left []*history.Deletion, of history.Selection) {
	var earliest *history.Deletion
	for _, d := range left {
		if d.Before < r.Point.Revision && !precedesEdit(d) {
			earliest = d
		} else {
			r.addRemaining(r.undoOf(d))
		}
	}
	switch {
	case earliest == nil:
	case of.Release != kube.Release{}:
		r.addRemaining(r.withTarget(releaseCommand(of.Release, pointBefore(earliest))))
	case r.given.deletedUntil > 0:
		r.addRemaining(r.withTarget(burstCommand(earliest, r.given.selection.words(r.call))))
	default:
		r.addRemaining(r.withTarget(burstCommand(earliest, []string{"-n", term.Clean(of.Query.Namespace)})))
	}
}

// noteOthers ends a run with the deletions that it was not meant to undo. They may belong to the same
// mistake.
func (r *applyRun) noteOthers() {
	if len(r.others) == 0 {
		return
	}
	r.call.Note("also deleted at about that time, and not brought back:")
	for _, d := range r.others[:min(len(r.others), namedNearby)] {
		r.call.Note("  %s", subjectOf(d))
		if d.Before > 0 {
			r.call.Note("    undo: %s", r.undoOf(d))
		}
	}
	if len(r.others) > namedNearby {
		first := slices.MinFunc(r.others,
			func(a, b *history.Deletion) int { return cmp.Compare(a.Before, b.Before) })
		r.call.Note("  and more: %s", hint.F("{steward kube history --deleted --from-revision %d %s}",
			first.Before+1, r.sourceFlags()))
	}
}
