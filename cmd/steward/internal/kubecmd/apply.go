package kubecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/apply"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/history"
)

type applyOptions struct {
	selection selection
	release   string
	// deletedUntil is the last revision whose deletions are selected; 0 if the selection is not of deletions.
	deletedUntil int64
	plan         apply.Options
	wait         time.Duration
	point        command.PointOptions
	objects      source.Objects
	api          api.Options
	// cancel chooses the write into etcd. Only once that is due, needsEtcd lets the configuration search for
	// etcd: no other run may fail for want of one.
	cancel, needsEtcd bool
}

func applyCommand() *command.Spec {
	o := &applyOptions{wait: 5 * time.Minute}
	at := o.point.Flags() // of these, the short help has --to-revision and --to-time
	return &command.Spec{
		Name: "apply", Summary: "bring objects back into the running cluster", Args: "[TYPE] [NAME...]",
		Usage: "steward kube apply [TYPE/NAME...] [-n NAMESPACE] [-l LABELS] [flags]",
		Help:  "Shows a dry run, asks, and writes through the API server. It deletes no object.",
		Details: `The dry run shows which objects of the restore point would be created, changed or left out. Without
a terminal, it prints the command that proceeds. After writing, it waits until the objects have converged;
--wait 0 does not check. --force-conflicts overwrites and removes fields that were set after the
restore point. A deleted owner or CRD brings back the objects that went with it. Objects that are left out
come back if you name them. Without a restore point, something deleted comes back in its last state, as with
--undo. That creates what is missing and changes nothing else. It exits with 3 if an object was created again with
other content, if an object of the namespace or release was changed, or if more went in the same burst.

If a claim or volume is still being deleted, an undo first gives the volume the reclaim policy Retain. It then
offers to cancel the deletion. That writes into etcd, after a safety backup, so --yes alone does not choose it.

   steward kube apply -n shop --to-time -1h
   steward kube apply --release web -n shop
   steward kube apply -n shop -l app=web --into shop-copy

After an interruption, the printed command finishes the work. Exits with 3 if an object cannot be applied, has
not reappeared, was overwritten again or has not converged, and with 4 if it refuses to begin.` + apiDetails + objectDetails,
		Examples: []string{"steward kube apply configmap/settings -n shop"},
		Flags: slices.Concat(o.selection.flags(session.ChangesSystem), []*command.Flag{
			command.String(&o.release, "release", "the Helm release of this `NAME`, with its history"),
			command.String(&o.plan.Into, "into", "write the objects into this other `NAMESPACE`"),
			command.Bool(&o.plan.Force, "force-conflicts", "overwrite and remove fields that were set later"),
			command.Duration(&o.wait, "wait", "wait this `DURATION` for convergence").DefaultText("5m"),
		}, command.Rare(
			command.Bool(&o.plan.Partial, "partial", "apply the others if some objects cannot be applied"),
			command.Bool(&o.plan.OnlyMissing, "only-missing", "create missing objects, and change no others"),
			command.Bool(&o.plan.Undo, "undo", "as --only-missing, but exit with 3 unless all is back"),
			command.Bool(&o.cancel, "cancel-deletion", "as --undo, and cancel in etcd the deletion of a claim or volume"),
			command.Int64(&o.deletedUntil, "deleted-until", "undo the deletions from the restore point to this `REVISION`").
				DefaultText("none"),
			command.Bool(&o.plan.KeepRollouts, "keep-rollouts", "bring back pods that are older than their template"),
			command.Bool(&o.plan.AdvanceRollouts, "advance-rollouts", "start such pods from their new template"),
			command.Bool(&o.plan.KeepStatus, "keep-status", "create custom resources with their status"),
			command.Bool(&o.plan.NewVolumes, "new-volumes", "give claims an empty volume if theirs is unusable"),
			command.Bool(&o.plan.ResumeCronJobs, "resume-cronjobs", "do not suspend CronJobs that are due"),
			command.Bool(&o.plan.ShowSecrets, "show-secrets", "show the values of Secrets"),
		), command.Rare(at[0]), at[1:3], command.Rare(at[3:]...), command.ObjectFlags(&o.objects),
			apiFlags(&o.api)),
		Uses:    command.Reading | command.Changing | command.Spool | command.DryRun,
		Changes: session.ChangesSystem, Infer: true,
		Configure: func(_ *session.Session, c *config.Options) { c.NoEtcd = !o.needsEtcd },
		Run:       command.Searching(o.run),
	}
}

// An applyRun is one run of `kube apply`, and its answer in JSON.
type applyRun struct {
	Point  point.Resolved `json:"point"`
	DryRun bool           `json:"dry_run"`
	*apply.Plan
	// Next executes the plan of a dry run.
	Next string `json:"next,omitempty"`
	// Converged is absent unless it was checked.
	Converged *bool              `json:"converged,omitempty"`
	Findings  []converge.Finding `json:"findings,omitempty"`
	// NotUndone has a command for each deletion of selected objects that the run leaves as it is.
	NotUndone []string `json:"not_undone,omitempty"`
	// StillDeleted are selected objects that went in the same burst, and that the restore point lacks.
	StillDeleted []kube.Ref `json:"still_deleted,omitempty"`
	// Deletions were about to take a volume. SafetyBackup was taken before one was cancelled.
	Deletions    []*apply.Deletion `json:"deletions_under_way,omitempty"`
	SafetyBackup string            `json:"safety_backup,omitempty"`
	// RepairBackup was taken afterwards, since no recorder had stored the repair.
	RepairBackup string `json:"repair_backup,omitempty"`

	call  *command.Call
	given *applyOptions
	// shown has each item as it was last printed.
	shown map[*apply.Item]string
	// edited warns of objects that come back with older content than they were deleted with.
	edited []string
	// remaining is NotUndone for hints, and together has commands for several of those deletions.
	remaining, together []hint.Text
	// others are deletions near the restore point that are not part of the run.
	others []*history.Deletion
	// rescued is set once a volume was retained, or a deletion cancelled.
	rescued, triedCancel bool
}

func (o *applyOptions) run(ctx context.Context, s *command.Call) error {
	platform.SetHeapLimit(2 * session.StreamMemory)
	queries, types, err := o.selection.parseSeveral(s)
	if err != nil {
		return err
	}
	err = o.checkFlags(s, queries[0], types[0])
	if err != nil {
		return err
	}
	o.plan.Undo = o.plan.Undo || o.cancel || o.deletedUntil > 0 && !o.plan.OnlyMissing
	o.plan.OnlyMissing = o.plan.OnlyMissing || o.plan.Undo
	r := &applyRun{call: s, given: o, DryRun: true, shown: map[*apply.Item]string{}}
	if err := r.makePlan(ctx, s, queries, types); err != nil {
		if r.SafetyBackup != "" {
			err = errors.Join(err, r.storeRepair(ctx, s))
		}
		return err
	}
	if o.cancel && r.Deletions == nil && len(r.With(apply.Blocked)) > 0 {
		s.Note("--cancel-deletion applies only to claims and volumes that are bound")
	}
	err = r.proceed(ctx)
	r.noteOthers()
	err = errors.Join(r.reportRemaining(err), r.storeRepair(ctx, s))
	if s.JSON() {
		err = errors.Join(err, s.Answer(r, nil))
	}
	return err
}

// releaseName is what Helm accepts.
var releaseName = regexp.MustCompile(`^[a-z0-9]([-.a-z0-9]{0,51}[a-z0-9])?$`)

func (o *applyOptions) checkFlags(c *command.Call, q kube.Query, types string) error {
	byRelease, byDeletion := c.Given(&o.release), c.Given(&o.deletedUntil)
	switch {
	case o.plan.OnlyMissing && o.plan.Force:
		return c.Usage("--only-missing and --force-conflicts are mutually exclusive")
	case o.plan.Force && (o.plan.Undo || byDeletion):
		return c.Usage("--force-conflicts cannot be combined with --undo or --deleted-until")
	case o.plan.Force && o.cancel:
		return c.Usage("--force-conflicts and --cancel-deletion are mutually exclusive")
	case o.plan.KeepRollouts && o.plan.AdvanceRollouts:
		return c.Usage("--keep-rollouts and --advance-rollouts are mutually exclusive")
	case byRelease && !releaseName.MatchString(o.release):
		return c.Usage("--release %q: want the name that `helm list` has shown", o.release)
	case byRelease && (types != "" || c.Given(&o.selection.everywhere, &o.selection.labels, &o.plan.Into, &o.deletedUntil)):
		return c.Usage("--release cannot be combined with a TYPE, -A, -l, --into or --deleted-until")
	case byDeletion && (o.deletedUntil < 1 || !c.Given(&o.point.ID, &o.point.Revision, &o.point.Time)):
		return c.Usage("--deleted-until wants a revision, and a restore point before it")
	case byDeletion && (len(c.Arguments) > 1 || o.plan.Into != ""):
		return c.Usage("--deleted-until takes at most one argument, and cannot be combined with --into")
	case !byRelease && !byDeletion && types == "" && q.Namespace == "" && q.Selector.Empty():
		return c.Usage("nothing selected: pass TYPE/NAME, --namespace, --selector or --release")
	case o.plan.Into != "" && (q.Namespace == "" || o.plan.Into == q.Namespace):
		return c.Usage("--into and --namespace must name two different namespaces")
	}
	return nil
}

// selectedRelease is zero without --release.
func (o *applyOptions) selectedRelease() kube.Release {
	if o.release == "" {
		return kube.Release{}
	}
	return kube.Release{Namespace: cmp.Or(o.selection.namespace, "default"), Name: o.release}
}

// proceed executes the plan if the user agrees and nothing is in the way.
func (r *applyRun) proceed(ctx context.Context) error {
	c := r.call
	agreed := c.Flags.Yes && !c.Flags.DryRun || r.rescued && len(r.With(apply.Created, apply.Changed)) == 0
	alreadyBack := r.OnlyMissing && len(r.WithOutcome(apply.Exists, apply.Replaced, apply.Differs)) > 0
	if len(r.With(apply.LeftOut)) == len(r.Items) && !alreadyBack {
		if len(r.remaining) > 0 {
			return r.printItems() // reportRemaining has the better explanation
		}
		return errors.Join(r.printItems(), session.Wanting(
			hint.F("apply their owners, or select them by name; to print the objects: {steward kube get %s -o yaml}", r.selectedObjects()),
			"all selected objects are left out"))
	}
	next, obstacles := r.findObstacles()
	if stopped := obstacles != nil && !r.Partial; stopped || !agreed {
		r.Next = next.String()
		err := r.printItems()
		if stopped && len(r.With(apply.Conflict)) > 0 && len(r.With(apply.Created)) > 0 {
			c.Note("to create only the missing objects: %s", hint.F("{%s --only-missing}", r.commandLine()))
		}
		switch isWritten := len(r.With(apply.Created, apply.Changed)) == 0; {
		case err != nil:
			return err
		case stopped && r.rescued:
			return fail.Refused(obstacles, fail.AdviceOf(obstacles))
		case stopped && agreed:
			return fail.Refused(fmt.Errorf("%w; nothing was changed", obstacles), fail.AdviceOf(obstacles))
		case stopped:
			return obstacles
		case isWritten && r.Unfinished() > 0 && (c.Flags.DryRun || !c.Interactive()):
			return session.Wanting(hint.F("to finish: %s", r.commandLine()),
				"an interrupted run has not restored the owners and field managers of %s",
				term.Counted(r.Unfinished(), "object", "objects"))
		case isWritten && r.Unfinished() == 0:
			r.Next = ""
			if c.Interactive() && !c.Flags.DryRun && len(r.With(apply.Unchanged)) > 0 { // as after Ctrl-C
				c.Note("convergence was not checked; to check it: %s", r.commandLine())
			}
			return cmp.Or(obstacles, r.reportMissing(apply.Awaited, apply.Missing))
		case c.Flags.DryRun || !c.Interactive():
			r.Next = r.commandLine().String()
			c.Note("nothing was changed; to proceed: %s", r.Next)
			return cmp.Or(obstacles, r.reportMissing(apply.Missing))
		}
		if err := c.Confirm(ctx, "Apply these objects?"); err != nil && r.rescued && ctx.Err() == nil {
			return errors.New("aborted; no object was applied")
		} else if err != nil {
			return err
		}
	}
	if err := r.executePlan(ctx); err != nil {
		return err
	}
	_, obstacles = r.findObstacles()
	return errors.Join(r.awaitConvergence(ctx), obstacles)
}

// findObstacles returns an error if objects cannot be applied, and the command that applies all that can.
func (r *applyRun) findObstacles() (next hint.Text, err error) {
	conflicts, blocked := len(r.With(apply.Conflict)), len(r.With(apply.Blocked, apply.Failed))
	next = r.commandLine()
	advice := "resolve the causes above, then: "
	switch {
	case conflicts+blocked == 0:
		return next, nil
	case blocked == 0:
		next = hint.F("{%s --force-conflicts}", next)
		return next, session.Wanting(hint.F("to overwrite the changes shown: %s", next),
			"%s changed since the restore point", term.Counted(conflicts, "object has", "objects have"))
	case slices.ContainsFunc(r.Items, func(it *apply.Item) bool { return it.HeldRollout }):
		return next, session.WithLines(session.Wanting("choose what the pods run:", "%s cannot be applied",
			term.Counted(conflicts+blocked, "object", "objects")), []hint.Text{
			hint.F("what they ran before: {%s --keep-rollouts}", next),
			hint.F("their new template: {%s --advance-rollouts}", next),
		})
	case len(r.cancellable()) > 0 && !r.triedCancel && !r.Force:
		advice = "to cancel the deletion, which writes into Kubernetes' etcd: "
		if !r.given.cancel {
			next = hint.F("{%s --cancel-deletion}", next)
		}
	case slices.ContainsFunc(r.Items, func(it *apply.Item) bool { return it.AwaitsCleanup }):
		// --partial can destroy data.
	case !r.Partial && len(r.With(apply.Created, apply.Changed)) > 0:
		advice, next = "resolve the causes above, or apply only the others: ", hint.F("{%s --partial}", next)
	}
	return next, session.Wanting(hint.F("%s%s", advice, next), "%s cannot be applied",
		term.Counted(conflicts+blocked, "object", "objects"))
}

func (r *applyRun) executePlan(ctx context.Context) error {
	r.DryRun, r.Next = false, ""
	out := r.call.Stdout
	if r.call.JSON() {
		out = r.call.Stderr
	}
	if err := r.call.PrintTo(out, r.writeWarnings); err != nil { // with --yes too, they precede the writes
		return err
	}
	if n := len(r.With(apply.Created, apply.Changed)); n > 0 {
		r.call.Note("applying %s", term.Counted(n, "object", "objects"))
	}
	err := errors.Join(r.Execute(ctx), r.printItems())
	if ctx.Err() != nil {
		r.call.Note("to continue: %s", r.commandLine())
		return ctx.Err()
	}
	return fail.Hint(err, hint.F("to plan again and continue: %s", r.commandLine()))
}

func (r *applyRun) awaitConvergence(ctx context.Context) (err error) {
	n := len(r.With(apply.Created, apply.Changed, apply.Unchanged))
	n += len(r.WithOutcome(apply.Awaited, apply.Missing))
	waits, last := r.given.wait != 0 && n > 0, ""
	if waits {
		r.Findings, err = r.Wait(ctx, r.given.wait, func(open []converge.Finding) {
			line := fmt.Sprintf("waiting for %d of %d: %s: %s", len(open), n, open[0].Object, open[0].Message)
			if line != last {
				last = line
				r.call.Note("%s", line)
			}
		})
	} else {
		r.call.Note("convergence was not checked")
		if awaited := len(r.WithOutcome(apply.Awaited)); awaited > 0 {
			r.call.Note("%s still to reappear", term.Counted(awaited, "left-out object has", "left-out objects have"))
		}
	}
	if err == nil {
		err = r.Compare(ctx)
	}
	if err != nil {
		r.call.Note("the objects were applied; to check them again: %s", r.commandLine())
		return err
	}
	if waits {
		r.Converged = new(len(r.Findings) == 0)
	}
	if err := r.printConvergence(n); err != nil {
		return err
	}
	if !waits || len(r.WithOutcome(apply.Missing)) == len(r.Findings) {
		return r.reportMissing(apply.Missing)
	}
	return session.Wanting(hint.F("resolve the causes above, then check again: %s", r.commandLine()),
		"%s not converged", term.Counted(len(r.Findings), "object has", "objects have"))
}

// reportMissing returns an error if left-out objects have one of the outcomes.
func (r *applyRun) reportMissing(outcomes ...apply.Outcome) error {
	n := len(r.WithOutcome(outcomes...))
	if n == 0 {
		return nil
	}
	return session.Wanting(hint.F("start their controllers or type the commands above, then check again: %s", r.commandLine()),
		"%s missing", term.Counted(n, "object is", "objects are"))
}

func (r *applyRun) makePlan(ctx context.Context, s *command.Call, queries []kube.Query, types []string,
) (err error) {
	at, err := r.given.point.Point(s)
	if err != nil {
		return err
	}
	o, err := r.planOptions(s)
	if err != nil {
		return err
	}
	defer func() { r.warnOfUnretained(o.Client, err) }()
	q := source.Request{Use: source.Applying, Point: at, IsNamed: r.given.point.IsNamed(), PutsBack: true}
	stored, err := r.given.objects.OpenRepo(ctx, s.Session, &q)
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
	if source.BackupID(r.given.point.Revision) == point.Newest { // printed commands must not move on
		r.given.point.Revision = fmt.Sprint(r.Point.Revision)
	}
	noteAge(s, objects.Point)
	o.Before = func(ref kube.Ref) hint.Text { return r.adviseBefore(ctx, stored, ref) }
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
	r.given.selection.noteDefaultNamespace(s, r.given.api, queries...)
	s.Note("comparing with %s", o.Client.Server())
	if r.Plan, err = apply.NewPlan(ctx, o); errors.Is(err, apply.ErrNoObjects) &&
		fail.AdviceOf(err).IsZero() {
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
func (r *applyRun) planOptions(s *command.Call) (o apply.Options, err error) {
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
		return session.Wanting(hint.F("check its name and its namespace: {steward kube history --deleted %s}",
			r.sourceFlags()), "release %s not found at revision %d", r.given.selectedRelease(), r.Point.Revision)
	case o.WholeNamespace():
	case q.Name != "" && !q.Types[0].Namespaced:
		ref = q.Types[0].Ref("", q.Name)
	case q.Name != "" && q.Namespace != "":
		ref = q.Types[0].Ref(q.Namespace, q.Name)
	default:
		flags := slices.Concat(r.call.Repeat(&r.given.selection.namespace), r.pinnedPoint(), r.sourceFlags())
		return session.Wanting(hint.F("to list the objects: {steward kube get %s}", flags),
			"no object matches at revision %d", r.Point.Revision)
	}
	return session.Wanting(hint.F("find a --to-revision at which it exists: %s", r.historyOf(ref)),
		"%s not found at revision %d", ref, r.Point.Revision)
}

// noteAge says how old the objects of a restore point are, unless that is a file.
func noteAge(s *command.Call, at *point.Located) {
	if at.AsOf.IsZero() {
		return
	}
	bound := ""
	if at.MayBeEarlier() {
		bound = " or earlier"
	}
	s.Note("the objects are as of %s (%s ago)%s", term.Time(at.AsOf), term.Age(time.Since(at.AsOf)), bound)
}
