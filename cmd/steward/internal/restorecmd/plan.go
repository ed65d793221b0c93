package restorecmd

import (
	"context"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/operation/reconcile"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/kubecmd"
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
		return members.Add(ctx, done.Session, members.Options{}, membership.Newcomer{Name: m.Name, PeerURL: m.PeerURLs[0]})
	})
}

// Kind returns what `steward plan` needs to know about restores.
func Kind() plans.Kind { return new(concludingKind) }

type concludingKind struct{ restores.Kind }

func (k *concludingKind) Run(ctx context.Context, j *plans.Joined, party string) error {
	err := k.Kind.Run(ctx, j, party)
	return conclude(ctx, k.Finished, newPlanOptions().check, err)
}
