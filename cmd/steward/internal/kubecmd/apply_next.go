package kubecmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/apply"
	"etcd-steward/restore/kube/history"
)

// commandLine returns the complete command that executes this run's plan, however much later it is typed.
func (r *applyRun) commandLine() hint.Text {
	o := r.given
	words := append(r.selectedObjects(), r.call.Repeat(&o.plan.Into, &o.api.Kubeconfig, &o.api.Context,
		&o.plan.Partial, &o.plan.NewVolumes, &o.plan.ResumeCronJobs, &o.plan.KeepStatus, &o.wait, &o.release,
		&o.deletedUntil, &o.plan.KeepRollouts, &o.plan.AdvanceRollouts, &o.cancel)...)
	words = append(words, r.call.RetypeEach(session.Recipients.Flag, session.NoEncryption.Flag)...)
	switch {
	case o.plan.Undo:
		words = append(words, "--undo")
	case o.plan.OnlyMissing:
		words = append(words, "--only-missing")
	}
	// After the execution, force would overwrite changes that were never shown, such as the user's own fix.
	if r.DryRun {
		words = append(words, r.call.Repeat(&o.plan.Force)...)
	}
	return hint.F("{%s --yes}", r.call.Complete(hint.F("{steward kube apply %s}", words)))
}

// selectedObjects returns the words for this run's objects and restore point.
func (r *applyRun) selectedObjects() []string {
	return slices.Concat(r.given.selection.words(r.call), r.pinnedPoint(), r.sourceFlags())
}

// commandFor is apply.Options.Command.
func (r *applyRun) commandFor(verb string, ref kube.Ref) hint.Text {
	if verb == "history" {
		return r.call.Complete(r.historyOf(ref))
	}
	o, words := r.given, objectWords(ref)
	if ref.Namespace != "" {
		words = append(words, r.call.Repeat(&o.plan.Into)...)
	}
	server := r.call.Repeat(&o.api.Kubeconfig, &o.api.Context)
	words = slices.Concat(words, r.pinnedPoint(), server, r.sourceFlags())
	return r.call.Complete(hint.F("{steward kube apply %s}", words))
}

// commandForRelease is apply.Options.ReleaseCommand.
func (r *applyRun) commandForRelease(release kube.Release) hint.Text {
	return r.call.Complete(r.withTarget(releaseCommand(release, r.pinnedPoint())))
}

// putCommand is apply.Options.PutCommand.
func (r *applyRun) putCommand(key string) hint.Text {
	return r.call.Complete(hint.F("{steward keys get %s --print-value-only %s %s} | {etcdctl put %[1]s}",
		term.Clean(key), r.pinnedPoint(), r.keyFlags()))
}

func (r *applyRun) historyOf(ref kube.Ref) hint.Text {
	return hint.F("{steward kube history %s %s}", objectWords(ref), r.sourceFlags())
}

// objectWords returns the words of ref.String, unquoted.
func objectWords(ref kube.Ref) []string {
	words := []string{ref.Type()}
	if ref.Name != "" {
		words[0] += "/" + term.Clean(ref.Name)
	}
	if ref.Namespace != "" {
		words = append(words, "-n", term.Clean(ref.Namespace))
	}
	return words
}

func (r *applyRun) pinnedPoint() []string {
	if r.Point.File.Name != "" {
		return r.call.Repeat(&r.given.point.Revision)
	}
	if at := &r.given.point; at.ID != "" {
		return append([]string{"--id", string(r.Point.Snapshot)}, r.call.Repeat(&at.Revision)...)
	}
	return []string{"--to-revision", fmt.Sprint(r.Point.Revision), "--timeline", r.Point.Timeline.String()}
}

// sourceFlags repeats those flags that lead to the backup which Call.Complete does not add.
func (r *applyRun) sourceFlags() []string {
	o := &r.given.objects
	return append(r.keyFlags(), r.call.Repeat(&o.Prefix, &o.EncryptionConfig)...)
}

// keyFlags are those of sourceFlags that `steward keys` has too.
func (r *applyRun) keyFlags() []string {
	c, o := r.call, &r.given.objects
	return c.RepeatEach(&c.Flags.AllowUnsigned, &r.given.point.Without,
		&c.Flags.SpoolDir, &o.Standby.Use, &o.Standby.Skip, &o.File.Name, &o.File.SkipHashCheck)
}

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
		return session.WithLines(session.Wanting(advice, "%s", text), lines)
	case outcome == nil && !r.hasPoint() && len(r.With(apply.Created, apply.Changed)) == 0:
		return session.WithLines(session.Wanting(advice,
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
		return session.Wanting(hint.F("%s; then check again: %s", advice, r.commandLine()),
			"%s from the restore point", term.Counted(all, "object differs", "objects differ"))
	case replaced > 0:
		return session.Wanting(advice, "%s created again with other content",
			term.Counted(replaced, "object was", "objects were"))
	case len(r.EmptyReleases) > 0:
		return session.Wanting(hint.F("to find an earlier restore point: {steward kube history --deleted %s}", r.sourceFlags()),
			"release %s has no objects at this restore point", r.EmptyReleases[0])
	}
	return nil
}
