package kubecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/apply"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/history"
)

func (r *applyRun) makePlan(ctx context.Context, s *command.Session, queries []kube.Query, types []string,
) (err error) {
	at, err := r.given.point.Point(s.Call)
	if err != nil {
		return err
	}
	o, err := r.planOptions(s)
	if err != nil {
		return err
	}
	defer func() { r.warnOfUnretained(o.Client, err) }()
	q := source.Request{Use: source.Applying, Point: at, Flags: &r.given.point, PutsBack: true}
	stored, err := r.given.objects.openRepo(ctx, s, &q)
	if err != nil {
		return err
	}
	at = q.Point
	objects, err := r.openPoint(ctx, stored, at, queries, types)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, objects.Close()) }()
	o.Backup, r.Point = objects.Reader, objects.Point.Resolved()
	if command.BackupID(r.given.point.Revision) == point.Newest { // printed commands must not move on
		r.given.point.Revision = fmt.Sprint(r.Point.Revision)
	}
	noteAge(s, objects.Point)
	o.Before = func(ref kube.Ref) string { return r.adviseBefore(ctx, stored, ref).String() }
	selections := r.selections(queries, types)
	for i, list := range types {
		if queries[i].Types, err = resolveTypes(ctx, objects.Reader, objects.Discover, list); err != nil {
			return err
		}
	}
	err = r.selectObjects(ctx, stored, queries, selections[0], &o)
	if err != nil {
		return err
	}
	r.given.selection.noteDefaultNamespace(s.Call, r.given.api, queries...)
	s.Note("comparing with %s", o.Client.Server())
	if r.Plan, err = apply.NewPlan(ctx, o); errors.Is(err, apply.ErrNoObjects) && fail.HintOf(err) == "" {
		if absent, ok := errors.AsType[*apply.NotFoundError](err); ok {
			o.Query = absent.Query
		}
		return r.explainAbsence(o)
	}
	if err != nil {
		return err
	}
	r.Warnings = append(r.Warnings, r.edited...)
	switch {
	case o.Into != "":
	case !r.hasPoint():
		r.findRemaining(ctx, stored, at, selections)
	case o.OnlyMissing:
		r.findNearby(ctx, stored, objects.Point.AsOf, r.widened(selections[0]))
	}
	return r.noteUnselected(ctx)
}

// planOptions connects to the API server.
func (r *applyRun) planOptions(s *command.Session) (o apply.Options, err error) {
	o = r.given.plan
	o.Command, o.PutCommand, o.Patience = r.commandFor, r.putCommand, r.given.wait
	o.ReleaseCommand = r.commandForRelease
	o.Progress = func(text string) { s.Note("%s", text) }
	o.Rescue = func(ctx context.Context, all []*apply.Deletion) error {
		return r.rescue(ctx, s, converge.Env{Kubectl: o.Client.Kubectl}, all)
	}
	o.Client, err = api.Connect(r.given.api)
	return o, err
}

// selectObjects says in the options which objects come back, and how: openPoint may have chosen an undo.
func (r *applyRun) selectObjects(ctx context.Context, stored *keys.Repo, queries []kube.Query,
	first history.Selection, o *apply.Options,
) error {
	o.OnlyMissing, o.Undo, o.Force = r.given.plan.OnlyMissing, r.given.plan.Undo, r.given.plan.Force
	switch {
	case r.given.release != "":
		o.Releases, queries[0].Namespace = []kube.Release{first.Release}, first.Release.Namespace
	case r.given.deletedUntil > 0:
		return r.selectDeleted(ctx, stored, first, o)
	default:
		o.Query, o.More = queries[0], queries[1:]
	}
	return nil
}

// selections returns the queries, whose types are not resolved yet, as selections of deletions.
func (r *applyRun) selections(queries []kube.Query, types []string) (all []history.Selection) {
	for i, q := range queries {
		all = append(all, history.Selection{Query: q, Types: types[i], Release: r.given.selectedRelease()})
	}
	return all
}

// widened lets a namespace that is selected by name stand for its contents, as it does in the plan.
func (r *applyRun) widened(of history.Selection) history.Selection {
	q := r.Query
	if len(r.More) == 0 && q.Name != "" && len(q.Types) == 1 && q.Types[0].Ref("", "").Is("", "namespaces") {
		return history.Selection{Query: kube.Query{Namespace: q.Name}}
	}
	return of
}

// noteUnselected points to objects that the user may expect, and that the plan cannot have.
func (r *applyRun) noteUnselected(ctx context.Context) error {
	if !r.hasPoint() && len(r.remaining) == 0 && len(r.With(apply.Created)) == 0 {
		r.call.Note("this is the newest restore point; to find deleted objects: %s",
			hint.F("{steward kube history --deleted %s %s}", r.call.Repeat(&r.given.selection.namespace), r.sourceFlags()))
	}
	if len(r.Query.Types) > 0 {
		return nil
	}
	warning, err := r.Backup.Unread(ctx, r.Query.Namespace)
	if warning != "" {
		r.Warnings = append(r.Warnings, warning)
	}
	return err
}

func (r *applyRun) hasPoint() bool {
	at := &r.given.point
	return r.call.Given(&at.ID, &at.Revision, &at.Time)
}

func (r *applyRun) explainAbsence(o apply.Options) error {
	q := o.Query
	ref := kube.Ref{Resource: "namespaces", Name: q.Namespace}
	switch {
	case r.given.release != "":
		return command.Wanting(hint.F("check its name and its namespace: {steward kube history --deleted %s}",
			r.sourceFlags()), "release %s not found at revision %d", r.given.selectedRelease(), r.Point.Revision)
	case o.WholeNamespace():
	case q.Name != "" && !q.Types[0].Namespaced:
		ref = q.Types[0].Ref("", q.Name)
	case q.Name != "" && q.Namespace != "":
		ref = q.Types[0].Ref(q.Namespace, q.Name)
	default:
		flags := slices.Concat(r.call.Repeat(&r.given.selection.namespace), r.pinnedPoint(), r.sourceFlags())
		return command.Wanting(hint.F("to list the objects: {steward kube get %s}", flags),
			"no object matches at revision %d", r.Point.Revision)
	}
	return command.Wanting(hint.F("find a --to-revision at which it exists: %s", r.historyOf(ref)),
		"%s not found at revision %d", ref, r.Point.Revision)
}

// noteAge says how old the objects of a restore point are, unless that is a file.
func noteAge(s *command.Session, at *point.Located) {
	if at.AsOf.IsZero() {
		return
	}
	bound := ""
	if at.MayBeEarlier() {
		bound = " or earlier"
	}
	s.Note("the objects are as of %s (%s ago)%s", term.Time(at.AsOf), term.Age(time.Since(at.AsOf)), bound)
}
