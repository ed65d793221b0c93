package kubecmd

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/past"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/apply"
	"etcd-steward/restore/kube/deleted"
)

// findRemaining finds the recent deletions of selected objects that the newest restore point cannot undo.
func (r *applyRun) findRemaining(ctx context.Context, stored *past.Repo, at point.Point, types []string) {
	var of []deleted.Selection
	isContainer := func(t kube.Type) bool { return deleted.IsContainer(t.Ref("", "")) }
	for i, q := range r.Queries() {
		if q.Name == "" || slices.ContainsFunc(q.Types, isContainer) {
			q.Types = nil
			of = append(of, deleted.Selection{Query: q, Types: types[i]})
		}
	}
	if r.hasPoint() || r.Into != "" || len(of) == 0 {
		return
	}
	w := past.Window{Until: at}
	if r.given.objects.File.Name == "" {
		w.Since.Time = time.Now().Add(-deletedWithin)
	}
	found, err := stored.FindDeletions(ctx, w, of...)
	if err != nil { // the plan does not depend on older history
		r.call.Note("warning: cannot search for deleted objects: %v", err)
		return
	}
	for _, d := range found.Deletions {
		if d.Before > 0 && slices.ContainsFunc(d.Lost, func(ref kube.Ref) bool { return r.Lacks(ctx, ref) }) {
			undo := r.withTarget(undoCommand(d))
			r.remaining = append(r.remaining, undo)
			r.NotUndone = append(r.NotUndone, r.call.Complete(undo).String())
		}
	}
}

// reportRemaining ends a run with the deletions that it has not undone. If it has restored nothing, it fails.
func (r *applyRun) reportRemaining(outcome error) error {
	n := len(r.remaining)
	if n == 0 {
		return outcome
	}
	lines := slices.Clone(r.remaining[:min(n, maxOffered)])
	if n > maxOffered {
		lines = append(lines, hint.F("to list all: {steward kube history --deleted %s %s}",
			r.call.Repeat(&r.given.selection.namespace), r.sourceFlags()))
	}
	const advice = "to bring the objects back:"
	text := term.Counted(n, "matching deletion was", "matching deletions were") + " not undone"
	if outcome == nil && len(r.With(apply.Created, apply.Changed)) == 0 {
		return command.WithLines(command.Wanting(advice,
			"the newest restore point has nothing to restore; %s", text), lines)
	}
	r.call.Note("warning: %s; %s", text, advice)
	for _, line := range lines {
		r.call.Note("  %s", line)
	}
	return outcome
}
