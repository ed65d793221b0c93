package kubecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/history"
)

type historyOptions struct {
	selection selection
	fields    diff.Options
	span      command.SpanOptions
	objects   source.Objects
	deleted   bool
	since     string
}

func historyCommand() *command.Spec {
	o := new(historyOptions)
	selecting := o.selection.flags(session.ChangesNothing)
	return &command.Spec{
		Name: "history", Summary: "show who changed an object and how, or what was deleted", Args: "[TYPE/NAME]",
		Usage: "steward kube history TYPE/NAME | -n NAMESPACE | --deleted [flags]",
		Help:  "Lists versions, edits or deletions, each with its undo. Exits with 3 for none.",
		Details: `Each version has its revision, time, field manager, and the fields that differ from the one before.
The object and its CRD need not exist any more. "<=" marks the latest possible time of a change that was not
recorded at once. A field manager is the name of a client, not of a user. Kubernetes records none for a
deletion, and often none for the removal of a field. With --since, less is downloaded. The history
continues across restores, unless you pass --timeline. What it leaves out is named. Nothing is restored. The undo of an edit returns the whole
object to its state before that edit.

Without a NAME, it lists the edits of the last 24 hours in a namespace, or in all with -A. Objects that
controllers maintain are listed only if you pass their TYPE.

--deleted lists the deletions of the last 24 hours, newest first. A namespace, a CRD, a Helm release or an owner
stands for the objects that went WITH it. Deletions without a pause of a minute between them also get one
command for all; it leaves out those before the last edit of a deleted object. Without a TYPE, all namespaces
are searched, and routine deletions by controllers are only counted. With a TYPE, the namespace is "default"
unless you pass -n or -A.` + objectDetails,
		Examples: []string{
			"steward kube history --deleted --since 2h",
			"steward kube history deploy/web -n shop",
			"steward kube history node/worker-3 --since 2h --status",
		},
		Flags: slices.Concat([]*command.Flag{
			command.Bool(&o.deleted, "deleted", "list deletions, with the commands that undo them"),
			command.String(&o.since, "since", "begin this `DURATION` ago, as in 2h, or at a time"),
		}, selecting[:1], command.Rare(selecting[1:]...),
			fieldFlags(&o.fields), o.span.Flags(), command.ObjectFlags(&o.objects)),
		Uses: command.Reading | command.Spool, Infer: true,
		Run: command.Searching(o.run),
	}
}

func (o *historyOptions) run(ctx context.Context, s *command.Call) error {
	session.BoundMemory()
	q, types, err := o.selection.parse(s, s.Arg(0))
	switch {
	case err != nil:
		return err
	case o.deleted:
		return o.listDeletions(ctx, s, history.Selection{Query: q, Types: types})
	case len(o.selection.words(s)) == 0:
		return s.Usage("missing argument: TYPE/NAME, -n NAMESPACE, or --deleted")
	case q.Name == "":
		return o.listEdits(ctx, s, q, types)
	case s.Given(&o.selection.everywhere, &o.selection.labels):
		return s.Usage("with a NAME, --all-namespaces and --selector require --deleted")
	}
	r, w, err := o.openWindow(ctx, s, "")
	if err != nil {
		return err
	}
	period, err := r.LocatePeriod(ctx, w)
	if err != nil {
		return err
	}
	notePeriod(s, period)
	l := &versionList{historyOptions: o, call: s, query: q, types: types}
	l.out = command.NewStream(s, period.Newest(), "versions", versionText(period, s.Page().Wide),
		func(v versionRow) any { return v })
	err = r.EachHistory(ctx, period, w.Until.Without,
		func(h *keys.History) error { return l.addSpan(ctx, h) })
	if err != nil {
		return err
	}
	return o.conclude(ctx, s, r, w, period, l.finish(period))
}

// conclude names the history that was not searched.
func (o *historyOptions) conclude(ctx context.Context, c *command.Call, r *keys.Repo, w keys.Window,
	p *keys.Period, verdict error,
) error {
	with := func(flags ...string) hint.Text { return hint.F("{steward kube history %s %s}", c.Arguments, flags) }
	return source.Search{Session: c.Session, Repo: r, With: with}.Conclude(ctx, w, p.Read, verdict,
		c.RepeatAll(append(o.span.Bounds(), &o.since)...))
}

// openWindow opens the backups, and returns the part of their history that the flags ask for. A list of
// recent edits or deletions begins a day ago by default.
func (o *historyOptions) openWindow(ctx context.Context, s *command.Call, recent string,
) (r *keys.Repo, w keys.Window, err error) {
	w.Since, w.Until, err = o.span.PointsSince(s, &o.since)
	if err != nil {
		return nil, w, err
	}
	first, last, now := &o.span.First, &o.span.Last, time.Now()
	bounded := s.Given(&first.Time, &first.Revision, &last.ID, &last.Revision, &last.Timeline,
		&o.objects.File.Name)
	if recent != "" && o.since == "" && !bounded {
		w.Since = keys.ApproximateStart(cmp.Or(w.Until.Time, now).Add(-deletedWithin))
		s.Note("listing the %s since %s", recent, term.Time(w.Since.Time))
	}
	r, err = o.objects.OpenRepo(ctx, s.Session, source.Read(w.Until))
	return r, w, err
}

func notePeriod(c *command.Call, p *keys.Period) {
	if c.NoteSpan(p.Newest()); p.Short != "" {
		c.Note("%s", p.Short)
	}
}

// A versionList prints the versions of one object.
type versionList struct {
	*historyOptions
	call  *command.Call
	query kube.Query
	types string
	out   *command.Stream[versionRow]

	ref         kube.Ref // zero until a span has the type
	unknownType error
	predecessor *kube.Object
	hidden      int
	last        *diff.Version
	began       *diff.Version // with it, the deletion of the last one began
}

type versionCounts struct {
	command.Counted
	Hidden int `json:"hidden"`
}

func (l *versionList) addSpan(ctx context.Context, h *keys.History) error {
	types, err := resolveTypes(ctx, h.Reader, h.Discover, l.types)
	switch {
	case errors.Is(err, kube.ErrUnknownType):
		l.unknownType = err
		return nil
	case err != nil:
		return err
	case len(types) > 1:
		return l.call.Usage("invalid argument %q: want one type", l.call.Arg(0))
	case !types[0].Namespaced:
		l.query.Namespace = ""
	}
	l.ref = types[0].Ref(l.query.Namespace, l.query.Name)
	predecessor, err := h.Predecessor(ctx, l.ref)
	if err != nil {
		return err
	}
	l.predecessor = cmp.Or(l.predecessor, predecessor)
	versions := diff.NewHistory(h.Reader, predecessor, l.fields)
	for change, err := range h.Changes(ctx, l.ref) {
		if err != nil {
			return err
		}
		v := versions.Add(change)
		if v == nil {
			l.hidden++
			continue
		}
		v.Timeline, l.last = h.Span.Timeline, v
		row := versionRow{v, l.undoOf(v)}
		l.followDeletion(v)
		if err := l.out.Add(row); err != nil {
			return err
		}
	}
	return nil
}

// undoOf returns the command that undoes an edit, or the deletion before an object was created again.
func (l *versionList) undoOf(v *diff.Version) string {
	var undo hint.Text
	switch {
	case v.Edit:
		undo = editUndo(v)
	case l.began != nil && v.Change == diff.Recreated:
		undo = undoCommand(deletionAt(l.began))
	default:
		return ""
	}
	return l.call.Complete(hint.F("{%s %s}", undo, sourceFlags(l.call, &l.objects, &l.span.Last))).String()
}

// followDeletion marks the version with which a deletion began. The one before "deleted" can be too late.
func (l *versionList) followDeletion(v *diff.Version) {
	marked := slices.ContainsFunc(v.Fields,
		func(f diff.Field) bool { return f.Path == "metadata.deletionTimestamp" && f.Before == nil })
	switch {
	case v.Change == diff.Changed && marked:
		l.began, v.Note = v, cmp.Or(v.Note, "the deletion begins here")
	case v.Change == diff.Deleted:
		l.began = cmp.Or(l.began, v)
	case v.Change != diff.Changed && !marked:
		l.began = nil
	}
}

func (l *versionList) finish(p *keys.Period) error {
	if l.ref == (kube.Ref{}) {
		return l.unknownType
	}
	c, last := l.call, p.Newest().Last
	if err := l.out.End(versionCounts{command.Counted{Count: l.out.N}, l.hidden}); err != nil {
		return err
	}
	l.selection.noteDefaultNamespace(c, api.Options{}, l.query)
	c.NoteIncomplete(p.Spans[0])
	if l.hidden > 0 {
		c.Note("%s only in status or metadata: add --status and --metadata to see all",
			term.Counted(l.hidden, "more version differs", "more versions differ"))
	}
	l.noteUndo(p)
	switch {
	case l.out.N > 0:
		return nil
	case l.predecessor != nil:
		return session.Wanting("leave out --since, --from-time and --from-revision to see its earlier versions",
			"%s not changed after revision %d, up to %d", l.ref, l.predecessor.Revision, last)
	}
	return session.Wanting(
		hint.F("check the name and the namespace: {steward kube get %s -A %s %s}", l.ref.Type(), l.objects.File.Args(), c.CommonArgs()),
		"%s not found in revisions %d to %d", l.ref, min(max(p.Read[0].Complete, 1), last), last)
}

// noteUndo prints the command that brings the object back, if the period ends without it.
func (l *versionList) noteUndo(p *keys.Period) {
	c, until := l.call, &l.span.Last
	apply := hint.F("{steward kube apply %s %s}", objectWords(l.ref), sourceFlags(c, &l.objects, until))
	toNewest := !c.Given(&until.ID, &until.Revision, &until.Time, &until.Timeline)
	switch d := l.began; {
	case d != nil && l.last.Change == diff.Deleted && toNewest &&
		time.Since(d.SeenBy) < searchDays*24*time.Hour:
		c.Note("to bring it back: %s", apply) // it also finds the deletion of an owner
	case d != nil:
		c.Note("to bring it back: %s", hint.F("{%s --undo %s}", apply, pointBefore(deletionAt(d))))
	case l.last != nil && l.last.Timeline != p.Newest().Timeline:
		c.Note("a restore has removed it; to bring it back: %s",
			hint.F("{%s --undo --timeline %s}", apply, l.last.Timeline))
	}
}

func versionText(p *keys.Period, wide bool) func(versionRow) string {
	const row = "%-*v  %-24s  %-10s  %s\n"
	width := max(len("revision"), len(fmt.Sprint(p.Newest().Last)))
	title := fmt.Sprintf(row, width, "REVISION", "SEEN", "CHANGE", "MANAGER")
	var timeline object.Timeline
	return func(v versionRow) string {
		if len(p.Spans) > 1 && v.Timeline != timeline {
			side := "before"
			if timeline = v.Timeline; timeline == p.Newest().Timeline {
				side = "after"
			}
			title += fmt.Sprintf("timeline %s, %s a restore:\n", timeline, side)
		}
		seen := command.ChangeTime(rebuild.Time{After: v.SeenAfter, By: v.SeenBy})
		text := title + fmt.Sprintf(row, width, v.Revision, seen, v.Change,
			cmp.Or(strings.Join(v.Managers, ", "), "-"))
		title = ""
		return text + v.details(wide)
	}
}

// listEdits prints the edits of all selected objects, the oldest first.
func (o *historyOptions) listEdits(ctx context.Context, s *command.Call, q kube.Query, types string,
) error {
	r, w, err := o.openWindow(ctx, s, "edits")
	if err != nil {
		return err
	}
	w.Gaps = true
	period, err := r.LocatePeriod(ctx, w)
	if err != nil {
		return err
	}
	notePeriod(s, period)
	source := sourceFlags(s, &o.objects, &o.span.Last)
	out := command.NewStream(s, period.Newest(), "edits", editText(period, s.Page().Wide),
		func(v versionRow) any { return v })
	var unknownType error
	err = r.EachHistory(ctx, period, w.Until.Without, func(h *keys.History) error {
		q.Types, unknownType = resolveTypes(ctx, h.Reader, h.Discover, types)
		if errors.Is(unknownType, kube.ErrUnknownType) { // a later span may have it
			return nil
		} else if unknownType != nil {
			return unknownType
		}
		return h.EachEdit(ctx, q, o.fields, func(v *diff.Version) error {
			return out.Add(versionRow{v, s.Complete(hint.F("{%s %s}", editUndo(v), source)).String()})
		})
	})
	if err != nil || unknownType != nil && out.N == 0 {
		return errors.Join(err, unknownType)
	}
	err = out.End(command.Counted{Count: out.N})
	o.selection.noteDefaultNamespace(s, api.Options{}, q)
	noteGaps(s, period, "edits in a gap are not listed")
	if err == nil && out.N == 0 {
		err = session.Wanting("--since DURATION reads further back, and --deleted lists deletions", "no edits found")
	}
	return o.conclude(ctx, s, r, w, period, err)
}

func editText(p *keys.Period, wide bool) func(versionRow) string {
	const row = "%-*v  %-24s  %s\n"
	width := max(len("revision"), len(fmt.Sprint(p.Newest().Last)))
	title := fmt.Sprintf(row, width, "REVISION", "SEEN", "OBJECT")
	return func(v versionRow) string {
		subject := shortRef(v.Ref).String()
		if len(v.Managers) > 0 {
			subject += "  (by " + strings.Join(v.Managers, ", ") + ")"
		}
		seen := command.ChangeTime(rebuild.Time{After: v.SeenAfter, By: v.SeenBy})
		text := title + fmt.Sprintf(row, width, v.Revision, seen, subject) + v.details(wide)
		title = ""
		return text
	}
}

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
