package kubecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/apply"
	"etcd-steward/restore/kube/finding"
)

func kubeApplyCommand() *cli.Command {
	return &cli.Command{
		Name:      "apply",
		Usage:     "bring an object or a namespace back, without a restore",
		UsageText: "steward kube apply TYPE/NAME | -n NAMESPACE | -l LABELS [flags]",
		ArgsUsage: "[TYPE/NAME]",
		Description: `Writes objects of a restore point through the API server, and waits until they have converged. It deletes no object.
It begins with a dry run, which shows what would be created, changed or left out. Then it asks, or prints the command that proceeds.

   steward kube apply configmap/settings -n shop --to-time -15m
   steward kube apply -n shop --to-time -1h
   steward kube apply -n shop -l app=web --into shop-copy

After an interruption, the same command finishes the work.
Exits with 3 if an object cannot be applied or has not converged, and with 4 if it refuses to begin.`,
		Flags: slices.Concat(selectFlags(), []cli.Flag{
			command.TextFlag("into", "write the objects into this other `NAMESPACE`"),
			command.BoolFlag("force-conflicts", "overwrite and remove fields that were set after the restore point"),
			command.BoolFlag("partial", "apply the other objects although some cannot be applied"),
			command.BoolFlag("new-volumes", "give an empty volume to a claim that cannot have its own"),
			command.BoolFlag("resume-cronjobs", "do not suspend CronJobs that are due"),
			command.BoolFlag("show-secrets", "show the values of Secrets"),
			&cli.GenericFlag{
				Name: "wait", Value: new(command.Seconds(5 * time.Minute)), DefaultText: "5m",
				Usage: "wait this `DURATION` for the objects to converge; 0 does not check",
			},
			command.DryRunFlag(),
		}, command.PointFlags(), ObjectFlags(), APIFlags()),
		Action: command.Restoring(kubeApply),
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

	call *command.Call
	// shown has each item as it was last printed.
	shown map[*apply.Item]string
}

func kubeApply(ctx context.Context, s *command.Session) error {
	switch q, types, err := parseSelection(s.Call, s.Args().First()); {
	case err != nil:
		return err
	case types == "" && q.Namespace == "" && q.Selector.Empty():
		return s.Usage("nothing selected: pass TYPE/NAME, --namespace or --selector")
	case s.IsSet("into") && (q.Namespace == "" || s.String("into") == "" || s.String("into") == q.Namespace):
		return s.Usage("--into and --namespace must name two different namespaces")
	}
	r := &applyRun{call: s.Call, DryRun: true, shown: map[*apply.Item]string{}}
	if err := r.makePlan(ctx, s); err != nil {
		return err
	}
	err := r.proceed(ctx)
	if s.JSON() {
		err = errors.Join(err, s.Answer(r, nil))
	}
	return err
}

func (r *applyRun) makePlan(ctx context.Context, s *command.Session) (err error) {
	o := apply.Options{
		Into: s.String("into"), Force: s.Bool("force-conflicts"), Partial: s.Bool("partial"),
		ResumeCronJobs: s.Bool("resume-cronjobs"), NewVolumes: s.Bool("new-volumes"),
		ShowSecrets: s.Bool("show-secrets"), Command: r.commandFor,
	}
	at, err := s.Point(s.String("id"), "to")
	if err != nil {
		return err
	}
	if o.Client, err = connectAPI(s.Call); err != nil {
		return err
	}
	stored, err := s.Silent().Repository(ctx)
	if err == nil {
		at, err = command.ChooseHistory(ctx, s, stored, at)
	}
	if err != nil {
		return err
	}
	objects, err := openObjects(ctx, s, at)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, objects.Close()) }()
	o.Backup, r.Point = objects.Reader, objects.located.Resolved()
	if o.Query, err = objects.query(s.Args().First()); err != nil {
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
		return command.Wanting("to list the objects: steward kube get"+command.RepeatFlags(r.call, "namespace")+
			r.pinnedPoint()+r.sourceFlags(), "no object matches at revision %d", r.Point.Revision)
	}
	return command.Wanting("find a --to-revision at which it exists: "+r.commandFor("history", ref),
		"%s not found at revision %d", ref, r.Point.Revision)
}

// proceed executes the plan if the user agrees and nothing is in the way.
func (r *applyRun) proceed(ctx context.Context) error {
	c := r.call
	agreed := c.Bool("yes") && !c.Bool("dry-run")
	if len(r.With(apply.LeftOut)) == len(r.Items) {
		return errors.Join(r.printItems(), command.Wanting("apply their owners, if any; to print the objects: "+
			r.selecting("get")+" -o yaml", "all selected objects are left out"))
	}
	next, obstacles := r.findObstacles()
	if stopped := obstacles != nil && !r.Partial; stopped || !agreed {
		r.Next = next
		switch err := r.printItems(); {
		case err != nil:
			return err
		case stopped && agreed:
			return fail.Refused(fmt.Errorf("%w; nothing was changed", obstacles), fail.HintOf(obstacles))
		case stopped:
			return obstacles
		case len(r.With(apply.Created, apply.Changed)) == 0:
			r.Next = ""
			return obstacles
		case c.Bool("dry-run") || !c.Interactive():
			r.Next = r.commandLine()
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
func (r *applyRun) findObstacles() (next string, err error) {
	conflicts, blocked := len(r.With(apply.Conflict)), len(r.With(apply.Blocked, apply.Failed))
	next = r.commandLine()
	hint := "resolve the causes above, then: "
	switch {
	case conflicts+blocked == 0:
		return next, nil
	case blocked == 0:
		next += " --force-conflicts"
		return next, command.Wanting("to overwrite the changes shown: "+next, "%s changed since the restore point",
			term.Counted(conflicts, "object has", "objects have"))
	case !r.Partial && len(r.With(apply.Created, apply.Changed)) > 0:
		hint, next = "resolve the causes above, or apply only the others: ", next+" --partial"
	}
	return next, command.Wanting(hint+next, "%s cannot be applied",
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
	return fail.Hint(err, "to plan again and continue: "+r.commandLine())
}

func (r *applyRun) awaitConvergence(ctx context.Context) (err error) {
	wait, n := r.call.Duration("wait"), len(r.With(apply.Created, apply.Changed, apply.Unchanged))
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
	return command.Wanting("resolve the causes above, then check again: "+r.commandLine(), "%s not converged",
		term.Counted(len(r.Findings), "object has", "objects have"))
}

// commandLine returns the command that executes this run's plan, however much later it is typed.
func (r *applyRun) commandLine() string {
	line := r.selecting("apply") + command.RepeatFlags(r.call, "into", "kubeconfig", "context",
		"partial", "new-volumes", "resume-cronjobs", "wait")
	// After the execution, force would overwrite changes that were never shown, such as the user's own fix.
	if r.DryRun {
		line += command.RepeatFlags(r.call, "force-conflicts")
	}
	return line + " --yes"
}

// selecting returns `kube apply` or `kube get` with this run's objects and restore point.
func (r *applyRun) selecting(verb string) string {
	line := "steward kube " + verb
	if arg := r.call.Args().First(); arg != "" {
		line += " " + term.ShellWord(arg)
	}
	return line + command.RepeatFlags(r.call, "namespace", "all-namespaces", "selector") + r.pinnedPoint() +
		r.sourceFlags()
}

// commandFor returns `kube apply` or `kube history` for one object.
func (r *applyRun) commandFor(verb string, ref kube.Ref) string {
	line := "steward kube " + verb + " " + ref.String()
	if verb == "apply" {
		if ref.Namespace != "" {
			line += command.RepeatFlags(r.call, "into")
		}
		line += r.pinnedPoint() + command.RepeatFlags(r.call, "kubeconfig", "context")
	}
	return line + r.sourceFlags()
}

func (r *applyRun) pinnedPoint() string {
	if r.call.IsSet("id") {
		return " --id " + term.ShellWord(string(r.Point.Snapshot)) + command.RepeatFlags(r.call, "to-revision")
	}
	return fmt.Sprintf(" --to-revision %d --timeline %s", r.Point.Revision, r.Point.Timeline)
}

// sourceFlags repeats the flags that lead to the backup.
func (r *applyRun) sourceFlags() string {
	names := []string{"config", "cluster", "identity", "trust", "allow-unsigned", "without-segment"}
	for _, s := range command.Settings {
		if s.Groups&(command.Everywhere|command.AnyStore) != 0 {
			names = append(names, s.Flag)
		}
	}
	for _, f := range ObjectFlags() {
		names = append(names, f.Names()[0])
	}
	return command.RepeatFlags(r.call, names...)
}
