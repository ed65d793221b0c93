package kubecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/apply"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/history"
)

// A deletion is searched for in the last hours, and only then in the last days.
const (
	recentHours = 2
	searchDays  = 7
	maxOffered  = 20 // commands in a hint
)

// openPoint opens the restore point. If none was named and the newest lacks the selection, that is the last
// one before its deletion. The caller must close the result.
func (r *applyRun) openPoint(ctx context.Context, stored *keys.Repo, at point.Point, queries []kube.Query,
	types []string,
) (_ *keys.Objects, err error) {
	c := r.call
	l, err := stored.Locate(ctx, at)
	if err != nil {
		return nil, err
	}
	if r.hasPoint() {
		c.NotePoint("", l.Resolved())
		return stored.OpenObjects(ctx, l)
	}
	search := &deletionSearch{applyRun: r, stored: stored, until: at}
	if search.newest, err = stored.OpenObjects(ctx, l); err != nil {
		return nil, err
	}
	d, err := search.findCause(ctx, queries, types)
	if err == nil && d == nil {
		c.NotePoint("", l.Resolved())
		return search.newest, nil
	}
	defer func() { err = errors.Join(err, search.newest.Close()) }() // until then, its snapshot is shared
	if err == nil {
		at.Timeline, at.Revision = d.Timeline, d.Before
		l, err = stored.Locate(ctx, at)
	}
	if err == nil {
		c.Give(&r.given.point.Revision, fmt.Sprint(d.Before))
	}
	if err != nil {
		return nil, err
	}
	if r.given.plan.Force {
		c.Note("--force-conflicts does not apply; to overwrite objects, add --to-revision %d", d.Before)
	}
	o := &r.given.plan
	o.Undo = o.Undo || !o.OnlyMissing && o.Into == ""
	o.OnlyMissing, o.Force = true, false
	c.Note("using the last state before the %s, and creating only what is missing", nameDeletion(d))
	if d.Upgrade != nil && d.Upgrade.Rollback > 0 {
		c.Warn("Helm 3 cannot roll back once dropped objects exist again; to undo the upgrade: %s", r.undoOf(d))
	}
	c.NotePoint("", l.Resolved())
	return stored.OpenObjects(ctx, l)
}

func nameDeletion(d *history.Deletion) string {
	name := subjectOf(d)
	if d.Upgrade == nil {
		name = "deletion of " + name
	}
	if d.SeenBy.IsZero() {
		return name
	}
	return fmt.Sprintf("%s (%s)", name, deletionTime(d))
}

// A deletionSearch finds the deletion that a run without a restore point undoes.
type deletionSearch struct {
	*applyRun
	stored *keys.Repo
	until  point.Point
	newest *keys.Objects

	missing []history.Selection
	// created is the revision since which all other selections exist.
	created int64
}

// findCause returns nil if the newest restore point applies.
func (s *deletionSearch) findCause(ctx context.Context, queries []kube.Query, types []string,
) (*history.Deletion, error) {
	for i, q := range queries {
		of := history.Selection{Query: q, Types: types[i]}
		switch {
		case s.given.release != "":
			of = history.Selection{Release: s.given.selectedRelease()}
		case of.Types == "" && q.Selector.Empty():
			of = history.Selection{Query: kube.Query{Name: q.Namespace}, Types: "namespaces"}
		}
		if err := s.checkPresence(ctx, of); err != nil {
			return nil, err
		}
	}
	if len(s.missing) == 0 {
		return nil, nil
	}
	found, err := s.searchBack(ctx)
	if err != nil {
		return nil, err
	}
	if found.Short != "" && slices.ContainsFunc(found.Matches, isUnmatched) {
		s.call.Note("%s", found.Short)
	}
	if s.missing[0].Query.Name == "" && s.given.release == "" {
		return s.soleCause(found.Deletions)
	}
	switch i := slices.IndexFunc(found.Matches, isUnmatched); {
	case i < 0:
		return s.commonCause(found.Matches)
	case len(queries) > 1:
		return nil, session.Wanting(hint.F("check its name: {steward kube history --deleted %s}", s.sourceFlags()),
			"%s/%s not found, and neither is its deletion", s.missing[i].Types, s.missing[i].Query.Name)
	}
	return nil, nil
}

func isUnmatched(m history.Match) bool { return m.Cause == nil || m.Cause.Before == 0 }

// checkPresence notes whether a selection is missing. A namespace or CRD that is being
// deleted has already lost objects, and a claim is about to lose its volume.
func (s *deletionSearch) checkPresence(ctx context.Context, of history.Selection) (err error) {
	q := of.Query
	if of.Release != (kube.Release{}) {
		release, err := apply.FindRelease(ctx, s.newest.Reader, of.Release)
		if err != nil {
			return err
		}
		q = release.Deployed()
	} else if q.Types, err = resolveTypes(ctx, s.newest.Reader, s.newest.Discover, of.Types); err != nil {
		if s.missing = append(s.missing, of); errors.Is(err, kube.ErrUnknownType) {
			return nil // its CRD may be deleted
		}
		return err
	}
	for o, err := range s.newest.Objects(ctx, q) {
		if err != nil {
			return err
		}
		meta, err := o.Meta()
		emptied := err == nil && meta.DeletionTimestamp != nil &&
			(history.IsContainer(o.Ref) || converge.DeletionWarning(o) != "")
		if !emptied || s.given.plan.Partial {
			s.created = max(s.created, o.Created)
			return nil
		}
	}
	s.missing = append(s.missing, of)
	return nil
}

func (s *deletionSearch) searchBack(ctx context.Context) (*keys.Deletions, error) {
	w, isFile := keys.Window{Until: s.until}, s.given.objects.File.Name != ""
	if !isFile {
		w.Since = keys.ApproximateStart(time.Now().Add(-recentHours * time.Hour))
	}
	found, err := s.stored.FindDeletions(ctx, w, s.missing...)
	if err != nil || isFile || found.Short != "" ||
		len(found.Deletions) > 0 && !slices.ContainsFunc(found.Matches, isUnmatched) {
		return found, err
	}
	s.call.Note("searching the last %d days for a deletion", searchDays)
	w.Since = keys.ApproximateStart(time.Now().AddDate(0, 0, -searchDays))
	return s.stored.FindDeletions(ctx, w, s.missing...)
}

// soleCause is for a selection without names. Of several deletions, some may have been intended.
func (s *deletionSearch) soleCause(all []*history.Deletion) (*history.Deletion, error) {
	all = slices.DeleteFunc(all, func(d *history.Deletion) bool { return d.Routine || d.Before == 0 })
	if len(all) < 2 {
		return cmp.Or(all...), nil
	}
	var lines []hint.Text
	for _, d := range all[:min(len(all), maxOffered)] {
		lines = append(lines, s.undoOf(d))
	}
	return nil, session.WithLines(session.Wanting("choose among the latest:",
		"the selected objects were removed by %d deletions; nothing was changed", len(all)),
		append(lines, s.burstCommands(all)...))
}

// commonCause returns the first deletion, if the point before it has the last state of every named object.
func (s *deletionSearch) commonCause(all []history.Match) (*history.Deletion, error) {
	first := slices.MinFunc(all,
		func(a, b history.Match) int { return cmp.Compare(a.Cause.Before, b.Cause.Before) }).Cause
	if s.created <= int64(first.Before) && !slices.ContainsFunc(all, func(m history.Match) bool {
		return m.Cause != first && (m.Cause.Timeline != first.Timeline || m.Written > int64(first.Before))
	}) {
		return first, nil
	}
	var lines []hint.Text
	for i, of := range s.missing {
		lines = append(lines, s.withTarget(hint.F("{steward kube apply %s/%s %s --undo %s}", of.Types,
			of.Query.Name, s.call.Repeat(&s.given.selection.namespace, &s.given.selection.everywhere),
			pointBefore(all[i].Cause))))
	}
	return nil, session.WithLines(session.Wanting("bring them back one by one:",
		"no single restore point has the last state of all these objects; nothing was changed"), lines)
}

// adviseBefore returns this run's command for the point before a deletion that is under way at its own.
func (r *applyRun) adviseBefore(ctx context.Context, stored *keys.Repo, ref kube.Ref) hint.Text {
	c, at := r.call, &r.given.point
	w := keys.Window{Until: point.Point{
		Timeline: r.Point.Timeline, Revision: r.Point.Revision, Without: strings.Join(at.Without, ","),
	}}
	if r.Point.File.Name == "" {
		w.Since.Revision = r.Point.Revision
	}
	of := history.Selection{Query: kube.Query{Name: ref.Name}, Types: ref.Type()}
	found, err := stored.FindDeletions(ctx, w, of)
	if err != nil || isUnmatched(found.Matches[0]) {
		return c.Complete(hint.F("choose a revision before the deletion: %s", r.historyOf(ref)))
	}
	return hint.F("use the revision before the deletion: {%s %s}",
		c.Again(&at.ID, &at.Revision, &at.Time, &at.Timeline, &c.Flags.Yes),
		pointBefore(found.Matches[0].Cause))
}

// withTarget adds this run's backup and cluster to another `kube apply`.
func (r *applyRun) withTarget(line hint.Text) hint.Text {
	return hint.F("{%s %s}", line, r.targetFlags())
}

func (r *applyRun) targetFlags() []string {
	o := r.given
	return append(r.call.Repeat(&o.plan.Into, &o.api.Kubeconfig, &o.api.Context), r.sourceFlags()...)
}

// undoOf returns the command line that undoes a deletion in this run's cluster.
func (r *applyRun) undoOf(d *history.Deletion) hint.Text {
	helmFlags := r.call.Repeat(&r.given.api.Kubeconfig)
	if name := r.given.api.Context; name != "" {
		helmFlags = append(helmFlags, "--kube-context", name)
	}
	return hint.Join(" && ", undoSteps(d, r.targetFlags(), helmFlags)...)
}
