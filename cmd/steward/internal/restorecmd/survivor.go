package restorecmd

import (
	"context"
	"slices"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
)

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
