package kubecmd

import (
	"fmt"
	"maps"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/history"
)

// undoCommand names its restore point, so that it also finishes an interrupted run.
func undoCommand(d *history.Deletion) hint.Text {
	if d.Release != (kube.Release{}) {
		return releaseCommand(d.Release, pointBefore(d))
	}
	words := objectWords(shortRef(d.Object))
	if d.Object.Is("", "namespaces") {
		words = []string{"-n", term.Clean(d.Object.Name)}
	}
	return hint.F("{steward kube apply %s --undo %s}", words, pointBefore(d))
}

// undoSteps returns the commands that undo a deletion, with further flags for each program. After an upgrade,
// Helm goes first: Helm 3 cannot roll back to a version whose dropped objects exist already.
func undoSteps(d *history.Deletion, applyFlags, helmFlags []string) (steps []hint.Text) {
	u := d.Upgrade
	if u == nil {
		return []hint.Text{hint.F("{%s %s}", undoCommand(d), applyFlags)}
	}
	if u.Rollback > 0 {
		steps = append(steps, hint.F("{%s %s}", u.Release.Rollback(d.Object, u.Rollback), helmFlags))
	}
	byNamespace := map[string][]string{}
	for _, ref := range u.NeedBackup {
		byNamespace[ref.Namespace] = append(byNamespace[ref.Namespace], objectWords(shortRef(ref))[0])
	}
	for _, namespace := range slices.Sorted(maps.Keys(byNamespace)) {
		words := byNamespace[namespace]
		if namespace != "" {
			words = append(words, "-n", term.Clean(namespace))
		}
		steps = append(steps, hint.F("{steward kube apply %s --undo %s %s}", words, pointBefore(d), applyFlags))
	}
	return steps
}

func releaseCommand(r kube.Release, at []string) hint.Text {
	return hint.F("{steward kube apply --release %s -n %s --undo %s}", term.Clean(r.Name), term.Clean(r.Namespace), at)
}

func pointBefore(d *history.Deletion) []string {
	words := []string{"--to-revision", fmt.Sprint(d.Before)}
	if d.Timeline != (object.Timeline{}) {
		words = append(words, "--timeline", d.Timeline.String())
	}
	return words
}

// deletionAt returns the deletion that begins with a version.
func deletionAt(v *diff.Version) *history.Deletion {
	return &history.Deletion{Object: v.Ref, Timeline: v.Timeline, Before: object.Revision(v.Revision - 1)}
}

// editUndo returns the command that gives an object the content that it had before an edit.
func editUndo(v *diff.Version) hint.Text {
	return hint.F("{steward kube apply %s --force-conflicts %s}", objectWords(shortRef(v.Ref)),
		pointBefore(deletionAt(v)))
}

// A versionRow is a version with the command that undoes it, if there is one.
type versionRow struct {
	*diff.Version
	Undo string `json:"undo,omitempty"`
}

func (v versionRow) details(wide bool) string {
	if v.Undo == "" {
		return v.Details(wide)
	}
	return v.Details(wide) + "    undo: " + v.Undo + "\n"
}

// splitBursts groups deletions that follow each other in one burst. Any other is a group of its own.
func splitBursts(all []*history.Deletion) (runs [][]*history.Deletion) {
	last := map[*history.Burst]int{}
	for _, d := range all {
		i, known := last[d.Burst]
		if !known || d.Burst == nil {
			i, runs = len(runs), append(runs, nil)
		}
		last[d.Burst], runs[i] = i, append(runs[i], d)
	}
	return runs
}

// precedesEdit reports whether the restore point of a deletion has older content than a later deletion of the
// same burst has removed. One command must not undo both.
func precedesEdit(d *history.Deletion) bool {
	return d.Burst != nil && slices.ContainsFunc(d.Burst.Deletions,
		func(later *history.Deletion) bool { return later.Edited > d.Before })
}

// undoneTogether returns the newest deletions of a run that one command should undo.
func undoneTogether(run []*history.Deletion) []*history.Deletion {
	if i := slices.IndexFunc(run, precedesEdit); i >= 0 {
		run = run[:i]
	}
	for len(run) > 0 && run[len(run)-1].State == history.Back {
		run = run[:len(run)-1]
	}
	return run
}
