package restorecmd

import (
	"context"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/operation/reconcile"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/kubecmd"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/membership"
	"etcd-steward/restore/cluster"
)

// planning are the shared flags of the commands that can make a plan.
const planning = command.Reading | command.Changing | command.Spool | command.State | command.DryRun |
	command.Restoring | command.Serving

// pointOptions are the restore point and the leases that end, as they were typed.
type pointOptions struct {
	command.PointOptions
	leases []string
}

func (o *pointOptions) leasesFlag() *command.Flag {
	return command.List(&o.leases, "end-leases",
		"end these `LEASES` before any client sees them: none, changed, all, or ID,ID,...").DefaultText("ask")
}

func (o *pointOptions) parse(c *command.Call, p *restores.Point, leases *restores.LeaseChoice) (err error) {
	if err := leases.Parse(strings.Join(o.leases, ",")); err != nil {
		return c.Usage("%w", err)
	}
	p.At, err = o.Point(c)
	p.IsNamed = o.IsNamed()
	return err
}

type planOptions struct {
	restores.PlanOptions
	typed pointOptions
	check restores.KubeCheck
}

func newPlanOptions() planOptions {
	return planOptions{check: restores.KubeCheck{Options: reconcile.NewOptions()}}
}

func planCommand() *command.Spec {
	o := new(newPlanOptions())
	return &command.Spec{
		Name: "plan", Summary: "restore the whole cluster, beginning on this master",
		Help: `Type it on one master, and "steward restore run" on each of the others, with the code that it
prints. Nothing is stopped before all have rebuilt the same data.`,
		Details: `Then each master stops its control plane and etcd, renames the old data and puts the new
ones in place. etcd, API servers, controller managers and schedulers start in this order, and the new cluster
gets its first backup. Until the API servers start, "steward restore rollback" brings the old state back.

By default it restores the newest reachable revision; after a break in history, it asks which one. The age
identity is needed here only. An empty master first gets its node kit. On a Kubernetes master, it ends with
the checks of "steward kube verify", and exits with 3 if they do not pass within --wait.

--from-file needs no store and no configuration. Without a store, it restores this machine alone, and prints
the command with which each other one joins.`,
		Examples: []string{
			"steward restore plan", `steward restore plan --to-time "10 minutes ago"`,
			"steward restore plan --from-file snapshot.db.gz",
		},
		Flags: slices.Concat(pointFlags(&o.typed.PointOptions), command.FileFlags(&o.File), o.clusterFlags(),
			command.Rare(o.cloneFlag(), o.typed.leasesFlag()), o.checkFlags()),
		Uses: planning, Operation: restores.PlanOperation,
		Run: o.run,
	}
}

// pointFlags leaves the flags for a broken history to the full help.
func pointFlags(o *command.PointOptions) []*command.Flag {
	all := o.Flags()
	command.Rare(all[slices.Index(command.Variables(all), command.Variable(&o.Timeline)):]...)
	return all
}

const serverVersionUsage = "`MINOR` version of the etcd that will run, if older than the backed-up one (3.5)"

func (o *planOptions) clusterFlags() []*command.Flag {
	c := &o.Cluster
	return append([]*command.Flag{
		command.Bool(&c.Single, "single", "make a cluster of this machine's member alone"),
		command.List(&c.Gone, "gone",
			"`MEMBERS` that are left out, and whose etcd is lost or permanently disabled"),
	}, command.Rare(
		command.String(&c.InitialCluster, "initial-cluster", "`LIST` of all members: m1=https://10.0.0.1:2380,m2=...").
			Alias("members").DefaultText("those of the backup"),
		mapFlag(&o.Kit).DefaultText("as passed to restore kit"),
		caKeyFlag(&o.Kit),
		command.Bool(&c.ThenGrow, "then-grow", "afterwards, add the members that are left out again, as learners"),
		command.List(&c.SkipChecks, "skip-check", "do without the `CHECK`: trial (rebuild and boot), clock, or secrets"),
		command.String(&c.ServerVersion, "server-version", serverVersionUsage),
	)...)
}

func (o *planOptions) cloneFlag() *command.Flag {
	return command.Bool(&o.Cluster.Clone, "clone", "make a copy on other addresses while the original cluster continues")
}

// checkFlags are for the check of Kubernetes.
func (o *planOptions) checkFlags() []*command.Flag {
	skip := command.Bool(&o.check.Skip, "no-kube-verify", "end without waiting for Kubernetes to reconcile")
	return command.Rare(append([]*command.Flag{skip}, kubecmd.ReconcileFlags(&o.check.Options)...)...)
}

func (o *planOptions) run(ctx context.Context, s *command.Call) error {
	if err := o.typed.parse(s, &o.Point, &o.Leases); err != nil {
		return err
	}
	done, err := restores.Plan(ctx, s.Session, o.PlanOptions)
	return conclude(ctx, done, o.check, err)
}

// conclude ends a command that has restored this master, unless that has failed.
func conclude(ctx context.Context, done *restores.Finished, check restores.KubeCheck, failure error) error {
	if failure != nil {
		return failure
	}
	return done.Conclude(ctx, check, func(m cluster.Member) error {
		return members.Add(ctx, done.Session, members.Options{},
			membership.Newcomer{Name: m.Name, PeerURL: m.PeerURLs[0]})
	})
}

// Kind returns what `steward plan` needs to know about restores.
func Kind() plans.Kind { return new(concludingKind) }

type concludingKind struct{ restores.Kind }

func (k *concludingKind) Run(ctx context.Context, j *plans.Joined, party string) error {
	err := k.Kind.Run(ctx, j, party)
	return conclude(ctx, k.Finished, newPlanOptions().check, err)
}

type runOptions struct {
	restores.ContinueOptions
	// fresh is for --single. An open plan takes only its kit, its check, and --gone.
	fresh planOptions
}

func runCommand() *command.Spec {
	o := &runOptions{fresh: newPlanOptions()}
	return &command.Spec{
		Name: "run", Summary: "execute or resume this master's part of the restore",
		Help: `Finds the open plan, and asks for the code that "steward restore plan" printed. After a crash,
an error or Ctrl-C, the same command resumes.`,
		Details: `With --single, it needs no plan: it restores a cluster of this machine's member alone. If a
master is down, --without continues with the others, as long as they are a quorum. If the store fails once the
data are rebuilt, --offline finishes without it.

The master that has made the plan ends with the checks of "steward kube verify". Only there do --wait,
--kubeconfig and --no-kube-verify apply.`,
		Examples: []string{
			"steward restore run", "steward restore run --without m3",
			`steward restore run --single --to-time "10 minutes ago"`,
		},
		Flags: slices.Concat(o.joiningFlags(), command.Rare(o.planFlags()...),
			o.fresh.checkFlags()),
		Uses: planning, Operation: restores.ContinueOperation,
		Run: o.run,
	}
}

func (o *runOptions) joiningFlags() []*command.Flag {
	return append(plancmd.JoinFlags(&o.Join), offlineFlag(&o.IsOffline),
		command.List(&o.Late, "without", "continue without the master `NAME`, which is down and can join later"))
}

func (o *runOptions) planFlags() []*command.Flag {
	f := &o.fresh
	return append(slices.Concat(f.typed.Flags(), command.FileFlags(&f.File), f.clusterFlags()), f.cloneFlag())
}

// checkFlags refuses flags that would have no effect.
func (o *runOptions) checkFlags(s *command.Call) error {
	unused := append(command.Variables(o.planFlags()), &s.Flags.DryRun)
	why := "needs --single here: an open plan is fixed"
	if o.fresh.Cluster.Single {
		if len(s.Arguments) > 0 {
			return s.Usage("--single makes a plan of its own: it cannot be combined with PLAN")
		}
		unused, why = command.Variables(o.joiningFlags()), "is for an open plan, and --single makes a new one"
	}
	for _, v := range unused {
		used := v == &o.fresh.Kit.CAKeys || v == &o.fresh.Cluster.Gone && s.Given(&o.Late)
		if s.Given(v) && !used {
			return s.Usage("%s %s", s.FlagName(v), why)
		}
	}
	return nil
}

func (o *runOptions) run(ctx context.Context, s *command.Call) error {
	switch err := o.checkFlags(s); {
	case err != nil:
		return err
	case o.fresh.Cluster.Single:
		return o.fresh.run(ctx, s)
	}
	o.ID, o.Kit, o.Gone, o.Check = s.Arg(0), o.fresh.Kit, o.fresh.Cluster.Gone, o.fresh.check
	done, err := restores.Continue(ctx, s.Session, o.ContinueOptions)
	return conclude(ctx, done, o.Check, err)
}

func offlineFlag(v *bool) *command.Flag {
	return command.Bool(v, "offline", "do without the store, which has failed since the plan began")
}

func rollbackCommand() *command.Spec {
	o := new(restores.RollbackOptions)
	return &command.Spec{
		Name: "rollback", Args: "[PLAN]", Summary: "undo this master's part of the restore",
		Help: `The old data, configuration and processes return. Type it on every master. It is refused once
an API server may have started on the restored cluster: then restore another moment.`,
		Examples: []string{"steward restore rollback"},
		Flags: append(slices.Concat(plancmd.JoinFlags(&o.Join), plancmd.LostFlags(&o.Lost)),
			offlineFlag(&o.IsOffline)),
		Uses:    command.Store | command.Etcd | command.Asking | command.State,
		Changes: session.ChangesSystem, Infer: true, ChecksCluster: true,
		Run: func(ctx context.Context, s *command.Call) error {
			o.ID = s.Arg(0)
			return restores.Rollback(ctx, s.Session, *o)
		},
	}
}

func statusCommand() *command.Spec {
	c := plancmd.StatusCommand()
	c.Summary = "show the progress of the restore on all masters"
	c.Help, c.Details = "The same as `steward plan status`.", ""
	c.Examples = []string{"steward restore status --watch"}
	c.Infer = true
	show := c.Run
	c.Run = func(ctx context.Context, s *command.Call) error {
		if err := restores.FollowPlan(ctx, s.Session, s.Arg(0)); err != nil {
			return err
		}
		return show(ctx, s)
	}
	return c
}

func survivorCommand() *command.Spec {
	o := &survivorOptions{fresh: newPlanOptions()}
	return &command.Spec{
		Name: "survivor", Summary: "recover a cluster without a quorum from what is left",
		Usage: "steward restore survivor [--from PATH]... [--plan | --single] [flags]",
		Help: `If most members are permanently lost, run it on a master that is left. It makes a snapshot of
the best data directory, and leads to its restore.`,
		Details: `It reads the data directory, or those that you name with --from, and says what they prove.
The best one becomes a snapshot file, with the last writes that a plain --force-new-cluster would lose, and is
compared with the store. Of a damaged database, as after a power cut, it saves what it can, and says what is
uncertain. On a terminal, or with --plan or one of a plan's flags, a restore plan follows.
Otherwise it prints the commands that restore the file, which has the cluster's secrets in plain text.
docs/restore/lost-quorum.md explains it.`,
		Examples: []string{
			"steward restore survivor", "steward restore survivor --single --gone m2,m3",
			"steward restore survivor --from /var/lib/etcd --from /mnt/m2/var/lib/etcd",
		},
		Flags: o.flags(),
		Uses:  planning | command.Spool, Operation: restores.SurviveOperation,
		Run: o.run,
	}
}

func (o *survivorOptions) flags() []*command.Flag {
	return slices.Concat([]*command.Flag{
		command.List(&o.From, "from", "`PATH` of a data directory, archive or snapshot; may be repeated").
			DefaultText("etcd's own"),
		command.String(&o.To, "to", "snapshot `FILE` to write").DefaultText("below " + session.DefaultState),
		command.Bool(&o.ByPlan, "plan", "stop this machine's etcd, and continue with a restore plan for all masters"),
	}, command.Rare(
		command.List(&o.fromFile, "from-file", "the same as --from `PATH`"), command.SkipHashFlag(&o.file),
		command.String(&o.WALDir, "wal-dir", "`DIR` of the write-ahead log, if it is not inside the only --from").
			EmptyIsUnset(),
		command.String(&o.EtcdBinary, "etcd-binary", "etcd program `FILE` to replay the log with").
			DefaultText("this machine's"),
		command.Bool(&o.DatabaseOnly, "database-only", "do without the write-ahead logs, if etcd cannot replay them"),
		command.String(&o.Force, "force", "accept a salvage, or that the quorum is not lost, for this `REASON`"),
		command.String((*string)(&o.Use), "use", "`HISTORY` to restore: survivor or store").
			DefaultText("the one that includes the other"),
		command.Bool(&o.InPlace, "in-place", "start the etcd of a single member once with force-new-cluster"),
	), o.planFlags())
}

// planFlags lack --clone: a clone must not add backups to the repository of a cluster that continues.
func (o *survivorOptions) planFlags() []*command.Flag {
	return append(o.fresh.clusterFlags(), o.fresh.checkFlags()...)
}

type survivorOptions struct {
	restores.SurviveOptions
	fresh    planOptions
	fromFile []string
	file     source.File // only SkipHashCheck
}

func (o *survivorOptions) run(ctx context.Context, s *command.Call) error {
	for _, v := range append(command.Variables(o.flags()), &s.Flags.SpoolDir) {
		if o.InPlace && s.Given(v) && v != &o.InPlace {
			return s.Usage("--in-place uses this machine's etcd, and cannot be combined with %s", s.FlagName(v))
		}
	}
	o.From, o.SkipHashCheck, o.Plan = append(o.From, o.fromFile...), o.file.SkipHashCheck, o.fresh.PlanOptions
	o.ByPlan = o.ByPlan || s.Given(command.Variables(o.planFlags())...)
	done, err := restores.Survive(ctx, s.Session, o.SurviveOptions)
	return conclude(ctx, done.Finished, o.fresh.check, err)
}
