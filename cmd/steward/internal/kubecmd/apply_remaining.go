package kubecmd

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/apply"
	"etcd-steward/restore/kube/history"
)

// findRemaining finds the recent deletions of selected objects that the newest restore point cannot undo.
func (r *applyRun) findRemaining(ctx context.Context, stored *keys.Repo, at point.Point,
	of []history.Selection,
) {
	w := keys.Window{Until: at, Compare: !r.call.Given(&r.given.plan.OnlyMissing)}
	if r.given.objects.File.Name == "" {
		w.Since = keys.ApproximateStart(time.Now().Add(-deletedWithin))
	}
	found, err := stored.FindDeletions(ctx, w, of...)
	if err != nil { // the plan does not depend on older history
		r.call.Warn("cannot search for deleted objects: %v", err)
		return
	}
	written := map[kube.Ref]bool{}
	for _, it := range r.With(apply.Created) {
		written[it.Object] = true
	}
	var left []*history.Deletion
	for _, d := range found.Deletions {
		replaced := slices.ContainsFunc(d.Replaced, func(ref kube.Ref) bool { return !written[ref] })
		lacks := func(ref kube.Ref) bool { return r.Lacks(ctx, ref) }
		if d.Before > 0 && (replaced || slices.ContainsFunc(d.Lost, lacks)) {
			left = append(left, d)
			r.addRemaining(r.undoOf(d))
		}
	}
	r.together = r.burstCommands(left)
}

// burstCommands returns a command for each burst that has several of the deletions.
func (r *applyRun) burstCommands(all []*history.Deletion) (lines []hint.Text) {
	if r.given.plan.Into != "" || r.given.release != "" || len(r.call.Arguments) > 1 {
		return nil
	}
	for _, run := range splitBursts(all) {
		if run = undoneTogether(run); len(run) > 1 {
			lines = append(lines, hint.F("or the %d that came in one burst: %s", len(run),
				r.withTarget(burstCommand(run[len(run)-1], r.given.selection.words(r.call)))))
		}
	}
	return lines[:min(len(lines), maxOffered)]
}

func (r *applyRun) addRemaining(undo hint.Text) {
	r.remaining = append(r.remaining, undo)
	r.NotUndone = append(r.NotUndone, r.call.Complete(undo).String())
}

// reportRemaining ends a run with what it has not undone. It fails if it has restored nothing, or if it was
// to undo a deletion as a whole.
func (r *applyRun) reportRemaining(outcome error) error {
	if outcome == nil {
		outcome = r.reportDifferences()
	}
	n := len(r.remaining)
	if n == 0 {
		return outcome
	}
	lines := slices.Concat(r.remaining[:min(n, maxOffered)], r.together)
	if n > maxOffered {
		lines = append(lines, hint.F("to list all: {steward kube history --deleted %s %s}",
			r.call.Repeat(&r.given.selection.namespace), r.sourceFlags()))
	}
	const advice = "to bring the objects back:"
	text := term.Counted(n, "matching deletion was", "matching deletions were") + " not undone"
	if len(r.StillDeleted) > 0 {
		text = "this restore point lacks " + term.Counted(len(r.StillDeleted), "object", "objects") +
			" that went in the same burst"
	}
	switch {
	case len(r.StillDeleted) > 0 && r.Undo && (outcome == nil || fail.ExitCode(outcome) == fail.Wanting):
		if outcome != nil { // the command below reports it again, if it still holds
			r.call.Note("%v", outcome)
		}
		return command.WithLines(command.Wanting(advice, "%s", text), lines)
	case outcome == nil && !r.hasPoint() && len(r.With(apply.Created, apply.Changed)) == 0:
		return command.WithLines(command.Wanting(advice,
			"the newest restore point has nothing to restore; %s", text), lines)
	}
	r.call.Warn("%s; %s", text, advice)
	for _, line := range lines {
		r.call.Note("  %s", line)
	}
	return outcome
}

// reportDifferences returns an error if the run leaves something that was asked for in another state.
func (r *applyRun) reportDifferences() error {
	const advice = "to get the earlier content back, type the commands above"
	replaced, all := len(r.WithOutcome(apply.Replaced)), len(r.WithOutcome(apply.Replaced, apply.Differs))
	switch {
	case all > replaced:
		return command.Wanting(hint.F("%s; then check again: %s", advice, r.commandLine()),
			"%s from the restore point", term.Counted(all, "object differs", "objects differ"))
	case replaced > 0:
		return command.Wanting(advice, "%s created again with other content",
			term.Counted(replaced, "object was", "objects were"))
	case len(r.EmptyReleases) > 0:
		return command.Wanting(hint.F("to find an earlier restore point: {steward kube history --deleted %s}", r.sourceFlags()),
			"release %s has no objects at this restore point", r.EmptyReleases[0])
	}
	return nil
}
