package kubecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/apply"
	"etcd-steward/restore/kube/finding"
)

type applyOptions struct {
	selection selection
	plan      apply.Options
	wait      time.Duration
	point     command.PointOptions
	objects   ObjectOptions
	api       api.Options
}

func applyCommand() *command.Spec {
	o := &applyOptions{wait: 5 * time.Minute}
	return &command.Spec{
		Name: "apply", Summary: "bring an object or a namespace back, without a restore", Args: "[TYPE/NAME]",
		Usage: "steward kube apply TYPE/NAME | -n NAMESPACE | -l LABELS [flags]",
		Help:  "Shows a dry run, asks, and writes through the API server. It deletes no object.",
		Details: `The dry run shows which objects of the restore point would be created, changed or left out. Without
a terminal, it prints the command that proceeds. After writing, it waits until the objects have converged;
--wait 0 does not check. --force-conflicts overwrites and removes fields that were set after the
restore point.

   steward kube apply -n shop --to-time -1h
   steward kube apply -n shop -l app=web --into shop-copy

After an interruption, the same command finishes the work. Exits with 3 if an object cannot be applied or has
not converged, and with 4 if it refuses to begin.` + apiDetails + objectDetails,
		Examples: []string{"steward kube apply configmap/settings -n shop --to-time -15m"},
		Flags: slices.Concat(o.selection.flags(command.ChangesSystem), []*command.Flag{
			command.String(&o.plan.Into, "into", "write the objects into this other `NAMESPACE`"),
			command.Bool(&o.plan.Force, "force-conflicts", "overwrite and remove fields that were set later"),
			command.Bool(&o.plan.Partial, "partial", "apply the others if some objects cannot be applied"),
			command.Duration(&o.wait, "wait", "wait this `DURATION` for convergence").DefaultText("5m"),
		}, command.Rare(
			command.Bool(&o.plan.NewVolumes, "new-volumes", "give claims an empty volume if theirs is unusable"),
			command.Bool(&o.plan.ResumeCronJobs, "resume-cronjobs", "do not suspend CronJobs that are due"),
			command.Bool(&o.plan.ShowSecrets, "show-secrets", "show the values of Secrets"),
		), o.point.Flags(), o.objects.Flags(), apiFlags(&o.api)),
		Uses:    command.Reading | command.Asking | command.Spool | command.DryRun,
		Changes: command.ChangesSystem, Infer: true,
		Run: o.run,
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
	Converged *bool             `json:"converged,omitempty"`
	Findings  []finding.Finding `json:"findings,omitempty"`

	call  *command.Call
	given *applyOptions
	// shown has each item as it was last printed.
	shown map[*apply.Item]string
}

func (o *applyOptions) run(ctx context.Context, s *command.Session) error {
	q, types, err := o.selection.parse(s.Call, s.Arg(0))
	switch {
	case err != nil:
		return err
	case types == "" && q.Namespace == "" && q.Selector.Empty():
		return s.Usage("nothing selected: pass TYPE/NAME, --namespace or --selector")
	case o.plan.Into != "" && (q.Namespace == "" || o.plan.Into == q.Namespace):
		return s.Usage("--into and --namespace must name two different namespaces")
	}
	r := &applyRun{call: s.Call, given: o, DryRun: true, shown: map[*apply.Item]string{}}
	if err := r.makePlan(ctx, s, q, types); err != nil {
		return err
	}
	err = r.proceed(ctx)
	if s.JSON() {
		err = errors.Join(err, s.Answer(r, nil))
	}
	return err
}

func (r *applyRun) makePlan(ctx context.Context, s *command.Session, q kube.Query, types string) (err error) {
	o := r.given.plan
	o.Query, o.Command = q, r.commandFor
	at, err := r.given.point.Point(s.Call)
	if err != nil {
		return err
	}
	if o.Client, err = api.Connect(r.given.api); err != nil {
		return err
	}
	if r.given.objects.File.Name == "" {
		stored, err := s.Silent().Repository(ctx)
		if err == nil {
			at, err = r.given.point.ChooseHistory(ctx, s, stored, at)
		}
		if err != nil {
			return err
		}
	}
	objects, err := r.given.objects.openAt(ctx, s, at)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, objects.Close()) }()
	o.Backup, r.Point = objects.Reader, objects.Point.Resolved()
	if o.Query.Types, err = resolveTypes(ctx, objects.Reader, objects.Discover, types); err != nil {
		return err
	}
	s.Note("comparing with %s", o.Client.Server())
	if r.Plan, err = apply.NewPlan(ctx, o); errors.Is(err, apply.ErrNoObjects) {
		return r.explainAbsence(o)
	}
	return err
}

func (r *applyRun) explainAbsence(o apply.Options) error {
	q := o.Query
	ref := kube.Ref{Resource: "namespaces", Name: q.Namespace}
	switch {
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

// proceed executes the plan if the user agrees and nothing is in the way.
func (r *applyRun) proceed(ctx context.Context) error {
	c := r.call
	agreed := c.Flags.Yes && !c.Flags.DryRun
	if len(r.With(apply.LeftOut)) == len(r.Items) {
		return errors.Join(r.printItems(), command.Wanting(
			hint.F("apply their owners, if any; to print the objects: {steward kube get %s -o yaml}", r.selectedObjects()),
			"all selected objects are left out"))
	}
	next, obstacles := r.findObstacles()
	if stopped := obstacles != nil && !r.Partial; stopped || !agreed {
		r.Next = next.String()
		switch err := r.printItems(); {
		case err != nil:
			return err
		case stopped && agreed:
			return fail.Refused(fmt.Errorf("%w; nothing was changed", obstacles), fail.AdviceOf(obstacles))
		case stopped:
			return obstacles
		case len(r.With(apply.Created, apply.Changed)) == 0:
			r.Next = ""
			return obstacles
		case c.Flags.DryRun || !c.Interactive():
			r.Next = r.commandLine().String()
			c.Note("nothing was changed; to proceed: %s", r.Next)
			return obstacles
		}
		if err := c.Confirm(ctx, "Apply these objects?"); err != nil {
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
		return next, command.Wanting(hint.F("to overwrite the changes shown: %s", next),
			"%s changed since the restore point", term.Counted(conflicts, "object has", "objects have"))
	case !r.Partial && len(r.With(apply.Created, apply.Changed)) > 0:
		advice, next = "resolve the causes above, or apply only the others: ", hint.F("{%s --partial}", next)
	}
	return next, command.Wanting(hint.F("%s%s", advice, next), "%s cannot be applied",
		term.Counted(conflicts+blocked, "object", "objects"))
}

func (r *applyRun) executePlan(ctx context.Context) error {
	r.DryRun, r.Next = false, ""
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
	wait, n := r.given.wait, len(r.With(apply.Created, apply.Changed, apply.Unchanged))
	if wait == 0 || n == 0 {
		r.call.Note("convergence was not checked")
		return nil
	}
	var last string
	r.Findings, err = r.Wait(ctx, wait, func(open []finding.Finding) {
		line := fmt.Sprintf("waiting for %d of %d: %s: %s", len(open), n, open[0].Object, open[0].Message)
		if line != last {
			last = line
			r.call.Note("%s", line)
		}
	})
	if err != nil {
		r.call.Note("the objects were applied; to wait again: %s", r.commandLine())
		return err
	}
	r.Converged = new(len(r.Findings) == 0)
	if err := r.printConvergence(n); err != nil || *r.Converged {
		return err
	}
	return command.Wanting(hint.F("resolve the causes above, then check again: %s", r.commandLine()),
		"%s not converged", term.Counted(len(r.Findings), "object has", "objects have"))
}
