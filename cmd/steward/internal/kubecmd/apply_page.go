package kubecmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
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

const (
	// applyMargin is the width of the column of actions, and applyWidth that of the rest of a line.
	applyMargin, applyWidth = 11, 67
	// applyFields is how many differences of one object are shown without -o wide.
	applyFields = 20
)

// printItems prints the plan or its outcome. After a question, it repeats only the items that have news.
func (r *applyRun) printItems() error {
	if r.call.JSON() {
		return nil
	}
	return r.call.PrintTo(r.call.Stdout, func(p *term.Page) {
		first := len(r.shown) == 0
		r.writeWarnings(p)
		routine := map[string]int{}
		for _, it := range slices.Concat(r.With(apply.Created, apply.Changed, apply.Unchanged, apply.Pending),
			r.With(apply.LeftOut), r.With(apply.Conflict, apply.Blocked, apply.Failed)) {
			state := stateOf(it)
			switch {
			case r.shown[it] == state:
			case it.Routine && !p.Wide:
				routine[it.Object.Resource]++
			default:
				applyItemRows(p, it)
			}
			r.shown[it] = state
		}
		var counts []string
		for _, name := range slices.Sorted(maps.Keys(routine)) {
			counts = append(counts, fmt.Sprintf("%s (%d)", name, routine[name]))
		}
		if len(counts) > 0 {
			applyRow(p, "left out", strings.Join(counts, ", "), "made by controllers; -o wide lists them")
		}
		if first {
			for _, ref := range r.StillDeleted {
				applyRow(p, "not back", shortRef(ref).String())
			}
		}
		p.Line("")
		r.writeSummary(p)
	})
}

// writeWarnings writes those that have not been shown.
func (r *applyRun) writeWarnings(p *term.Page) {
	for _, w := range p.NewWarnings(r.Warnings...) {
		text, advice, _ := strings.Cut(w, "\n")
		applyRow(p, "warning", text)
		applyDetail(p, "", advice)
	}
}

func stateOf(it *apply.Item) string { return fmt.Sprint(it.Action, len(it.Notes), isDifferent(it)) }

// applyRow writes a label, a subject, and details below it.
func applyRow(p *term.Page, label, subject string, details ...string) {
	for _, line := range term.Wrap(subject, applyWidth) {
		p.Line("%-*s%s", applyMargin, label, line)
		label = ""
	}
	for _, detail := range details {
		for _, line := range term.Wrap(detail, applyWidth) {
			applyDetail(p, "", line)
		}
	}
}

// applyDetail writes a value or a command, which must stay on one line.
func applyDetail(p *term.Page, prefix, text string) {
	if text != "" {
		p.Line("%*s  %s%s", applyMargin, "", prefix, text)
	}
}

func applyLabel(a apply.Action) string { return strings.ReplaceAll(string(a), "-", " ") }

func isDifferent(it *apply.Item) bool {
	return it.Outcome == apply.Replaced || it.Outcome == apply.Differs
}

func applyItemRows(p *term.Page, it *apply.Item) {
	label := applyLabel(it.Action)
	if isDifferent(it) {
		label = string(it.Outcome)
	}
	applyRow(p, label, it.Object.String(), append([]string{it.Reason}, it.Notes...)...)
	if it.Outcome == apply.Awaited {
		applyDetail(p, "", "its controller should create it again")
	}
	for i, f := range it.Fields {
		switch {
		case p.Wide:
			applyDetail(p, "", f.Full())
		case i < applyFields:
			applyDetail(p, "", f.String())
		case i == applyFields:
			applyDetail(p, "", fmt.Sprintf("and %d more; -o wide shows all", len(it.Fields)-i))
		}
	}
	for i, step := range it.Steps {
		applyDetail(p, fmt.Sprintf("%d. ", i+1), step.String())
	}
	if it.Action == apply.LeftOut && !isDifferent(it) {
		applyDetail(p, "if needed: ", it.Next.String())
	} else {
		applyDetail(p, "next: ", it.Next.String())
	}
}

func (r *applyRun) writeSummary(p *term.Page) {
	var counts []string
	replaced, differing := len(r.WithOutcome(apply.Replaced)), len(r.WithOutcome(apply.Differs))
	for _, a := range []apply.Action{
		apply.Created, apply.Changed, apply.Unchanged, apply.LeftOut, apply.Conflict, apply.Blocked,
		apply.Failed, apply.Pending,
	} {
		n := len(r.With(a))
		if a == apply.LeftOut {
			n -= replaced + differing
		}
		if n > 0 && a == apply.Conflict {
			counts = append(counts, term.Counted(n, "conflict", "conflicts"))
		} else if n > 0 {
			counts = append(counts, term.Count(int64(n))+" "+applyLabel(a))
		}
	}
	if replaced > 0 {
		counts = append(counts, term.Count(int64(replaced))+" replaced")
	}
	if differing > 0 {
		counts = append(counts, term.Counted(differing, "differs", "differ"))
	}
	if n := len(r.StillDeleted); n > 0 {
		counts = append(counts, term.Count(int64(n))+" not back")
	}
	if !r.DryRun {
		p.Line("%s", strings.Join(counts, ", "))
		return
	}
	p.Line("dry run: %s", strings.Join(counts, ", "))
	later := slices.DeleteFunc(r.With(apply.Created), func(it *apply.Item) bool { return !it.Unvalidated })
	if len(later) > 0 {
		p.Line("%s not validated by the server: a namespace, CRD or other",
			term.Counted(len(later), "object was", "objects were"))
		p.Line("prerequisite does not exist yet")
	}
	if r.Query.Name == "" && len(r.With(apply.Unchanged, apply.Conflict)) > 0 {
		p.Line("objects that were created after the restore point stay")
	}
	if r.Query.Name != "" && len(r.Items) == 1 && r.Items[0].Object.Is("", "namespaces") {
		p.Line("this is only the Namespace object; -n %s selects its contents", term.ShellWord(r.Query.Name))
	}
}

// printConvergence ends a run. Without waiting, it has only what the last comparison has found.
func (r *applyRun) printConvergence(total int) error {
	if r.call.JSON() {
		return nil
	}
	return r.call.PrintTo(r.call.Stdout, func(p *term.Page) {
		r.writeNews(p)
		for _, f := range r.Findings {
			applyRow(p, string(f.State), f.Object.String(),
				append([]string{string(f.Component) + ": " + f.Message}, f.Evidence...)...)
			applyDetail(p, "next: ", f.Next.String())
		}
		unchecked, rest := len(r.WithOutcome(apply.NotChecked)), ""
		if unchecked > 0 {
			rest = ", " + term.Count(int64(unchecked)) + " not checked"
		}
		if r.Converged != nil {
			p.Line("%s of %s converged%s", term.Count(int64(total-len(r.Findings)-unchecked)),
				term.Counted(total, "object", "objects"), rest)
		}
		r.writeDifferences(p)
	})
}

// writeNews writes what has become of the items since they were shown.
func (r *applyRun) writeNews(p *term.Page) {
	for _, it := range r.Items {
		switch {
		case it.Outcome == apply.Recreated:
			applyRow(p, "recreated", it.Object.String(), it.Notes...)
		case it.Outcome == apply.NotChecked:
			applyRow(p, "note", it.Object.String(),
				append([]string{"not checked: it lacks its earlier status, and has no condition Ready"}, it.Notes...)...)
		case r.shown[it] == stateOf(it):
		case isDifferent(it):
			applyItemRows(p, it)
		default:
			applyRow(p, "note", it.Object.String(), it.Notes...)
		}
	}
}

func (r *applyRun) writeDifferences(p *term.Page) {
	if n := len(r.WithOutcome(apply.Replaced, apply.Differs)) + len(r.StillDeleted); n > 0 {
		p.Line("%s not back as before", term.Counted(n, "object is", "objects are"))
	}
}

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
