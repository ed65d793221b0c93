package restorecmd

import (
	"context"
	"slices"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
)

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
		Flags:    append(slices.Concat(plancmd.JoinFlags(&o.Join), plancmd.LostFlags(&o.Lost)), offlineFlag(&o.IsOffline)),
		Uses:     command.Store | command.Etcd | command.Asking | command.State,
		Changes:  session.ChangesSystem, Infer: true, ChecksCluster: true,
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
