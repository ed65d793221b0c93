package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/backup/lineage"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/restore"
	"etcd-steward/restore/survivor"
)

// restoreGroup returns the commands that restore. With flags and no command, it restores this machine's data
// directory.
func restoreGroup() *cli.Command {
	dataDir := restoreDataDirCommand()
	g := command.Group("restore", "restore a whole cluster by plan, or one member offline",
		restorePlanCommand(), restoreRunCommand(), restoreStatusCommand(), restoreRollbackCommand(), dataDir,
		restoreVerifyCommand(), restoreSurvivorCommand(), restoreKitCommand())
	empty := g.Action
	g.UsageText = "steward restore COMMAND [flags] [arguments]\n" +
		"steward restore --to-time TIME [flags]   (the same as steward restore data-dir --to-time TIME)"
	g.Flags = slices.Clone(dataDir.Flags)
	g.Action = func(c *cli.Context) error {
		if c.NArg() > 0 || c.NumFlags() == 0 {
			return empty(c)
		}
		return dataDir.Action(c)
	}
	return g
}

func restoreDataDirCommand() *cli.Command {
	return &cli.Command{
		Name:  "data-dir",
		Usage: "restore one member's data directory, offline",
		Description: `Run it on each master, after you have stopped etcd and kube-apiserver on all of them. On a master it needs no flags: name, directories and URLs
are those of this machine's etcd, and the members are those of the backed-up cluster. By default it restores the newest reachable revision. It
verifies every byte, then prints the flags for etcd's first start and the commands for the other members.
Elsewhere it needs --data-dir, and also --name if the backup has several members.
A directory that is not empty is refused: move it aside first. ` + "`steward restore plan`" + ` does all of this on all masters.
The new cluster gets its own token and ID, and a revision above all earlier ones, so that Kubernetes' caches notice.

   steward restore data-dir --dry-run
   steward restore data-dir --data-dir restored
   steward restore data-dir --to-time "10 minutes ago"`,
		Flags: append(command.PointFlags(), []cli.Flag{
			command.TextFlag("from-file",
				"restore this snapshot `FILE`: from etcdctl, or a downloaded object (.zst, .age)"),
			command.BoolFlag("skip-hash-check", "accept a --from-file without etcd's hash, such as a copied db file"),
			command.TextFlag("data-dir", "`DIR` to restore into; it must be empty or missing (default: etcd's own)"),
			command.TextFlag("wal-dir", "`DIR` for the write-ahead log (default: inside the data directory)"),
			command.TextFlag("name", "this member's `NAME` (default: as configured)"),
			command.TextFlag("initial-cluster",
				"`LIST` of all members, the same on every host: m1=https://10.0.0.1:2380,m2=... "+
					"(default: those of the backup)"),
			command.BoolFlag("single", "make a cluster of this member alone"),
			command.TextFlag("initial-cluster-token",
				"`TOKEN` of the new cluster, the same on every host (default: a new one)"),
			command.ListFlag("initial-advertise-peer-urls", "this member's peer `URLS` (default: as configured)"),
			&cli.StringFlag{
				Name: "bump-revision", Usage: "add this `NUMBER` to the revision; 0 keeps the exact history",
				DefaultText: "above every revision in the repository",
			},
			command.BoolFlag("allow-stale-caches", "accept --bump-revision 0 for a Kubernetes database"),
			command.BoolFlag("mark-compacted", "mark the history as compacted, as etcdutl does; a bump implies it"),
			command.TextFlag("server-version",
				"`MINOR` version of the etcd that will run, if older than the backed-up one (3.5)"),
			command.BoolFlag("allow-same-cluster-id",
				"accept a cluster ID that was used before: old members could join"),
			&cli.StringFlag{
				Name: "owner", Usage: "`USER:GROUP` of the result",
				DefaultText: "the user of this machine's etcd, or the previous owner",
			},
			&cli.StringFlag{Name: "mode", Usage: "octal `MODE` of the data directory", DefaultText: "0700"},
			command.StandbyFlag(), command.BoolFlag("keep-standby", "copy the standby's database instead of moving it"),
			command.NoStandbyFlag(), command.DryRunFlag(),
		}...),
		Action: command.Restoring(restoreDataDir),
	}
}

func restoreDataDir(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	if err := survivor.RefuseV2Snapshot(s.String("from-file")); err != nil {
		return err
	}
	o, err := restoreOptions(ctx, s)
	if err != nil {
		return hintMissingFlags(s, err)
	}
	plan, err := restore.Prepare(ctx, o)
	if err != nil {
		return hintMissingFlags(s, err)
	}
	if s.Bool("allow-stale-caches") && plan.Bump > 0 {
		return s.Usage("--allow-stale-caches requires --bump-revision 0")
	}
	if o.File == "" && o.Standby == "" && o.StandbyCache != "" {
		s.Note("this machine has a standby: if you trust its stewardd, --standby is faster")
	}
	if s.Bool("dry-run") {
		if err := s.Answer(plan, plan.Print); err != nil {
			return err
		}
		s.Note("dry run: nothing was changed")
		return nil
	}
	if !s.Bool("yes") {
		if err := s.Preview(plan.Print); err != nil {
			return err
		}
	}
	if err := s.Confirm(ctx, "Restore into "+plan.DataDir+"?"); err != nil {
		return err
	}
	res, err := plan.Execute(ctx)
	if err != nil {
		return err
	}
	if o.File != "" && command.ExplainRestore(ctx, s, res.ClusterID, res.NewRevision) {
		advisesAdoption := func(note string) bool { return strings.Contains(note, lineage.AcceptCommand) }
		res.Recorded, res.Notes = true, slices.DeleteFunc(res.Notes, advisesAdoption)
	}
	if s.Config.Stores().CopyInUse() != "" {
		defer s.Note("restored from a copy: once etcd runs and the first store answers, type: %s",
			adoptAfterCopy)
	}
	return s.Answer(res, res.Print)
}

// confirmStaleCaches asks before a Kubernetes database is restored without a bump. --yes is no answer.
func confirmStaleCaches(ctx context.Context, c *command.Call, warning string) error {
	c.Note("warning: %s", warning)
	switch {
	case c.Bool("allow-stale-caches"):
		return nil
	case c.Interactive() && !c.Bool("yes"):
		return command.AskYes(ctx, c, "Restore this Kubernetes database without a bump?")
	}
	return fail.Refused(errors.New("refusing to restore a Kubernetes database without a revision bump"),
		"omit --bump-revision 0; or add --allow-stale-caches, and restart every Kubernetes component")
}

func restoreOptions(ctx context.Context, s *command.Session) (restore.Options, error) {
	o := restore.Options{
		File: s.String("from-file"), SkipHashCheck: s.Bool("skip-hash-check"),
		DataDir: s.String("data-dir"), WALDir: s.String("wal-dir"),
		Name: s.String("name"), InitialCluster: s.String("initial-cluster"),
		InitialClusterToken:      s.String("initial-cluster-token"),
		InitialAdvertisePeerURLs: s.Words("initial-advertise-peer-urls"),
		MarkCompacted:            s.Bool("mark-compacted"), ServerVersion: s.String("server-version"),
		AllowSameClusterID: s.Bool("allow-same-cluster-id"), Owner: s.String("owner"),
		Single:     s.Bool("single"),
		Etcd:       restore.EtcdHere(host.Detect("/"), s.String("etcd"), s.String("data-dir")),
		CommonArgs: s.CommonArgs(),
		Progress:   s.Bars.Update,
		ConfirmStaleCaches: func(ctx context.Context, warning string) error {
			return confirmStaleCaches(ctx, s.Call, warning)
		},
	}
	if s.IsSet("bump-revision") {
		n, err := strconv.ParseInt(s.String("bump-revision"), 10, 64)
		if err != nil || n < 0 {
			return o, s.Usage("--bump-revision %q: want 0 or more", s.String("bump-revision"))
		}
		o.BumpRevision = &n
	}
	if s.IsSet("mode") {
		n, err := strconv.ParseUint(s.String("mode"), 8, 32)
		if err != nil || n == 0 || n > 0o777 {
			return o, s.Usage("--mode %q: want an octal mode, as in 0700", s.String("mode"))
		}
		o.Mode = os.FileMode(n)
	}
	err := chooseStandby(s, &o)
	if err != nil {
		return o, err
	}
	if o.Point, err = s.Point(s.String("id"), "to"); err != nil {
		return o, err
	}
	if err := checkRestoreStore(s, o); err != nil {
		return o, err
	}
	if o.Identities, err = s.IdentitiesOrAsk(ctx); err != nil || o.File != "" {
		return o, err
	}
	s.TypedIdentities = o.Identities
	if err := command.FallBack(ctx, s, o.Point); err != nil {
		return o, err
	}
	o.CommonArgs = s.CommonArgs()
	if o.Repo, err = s.Repository(ctx); err == nil {
		o.Point, err = command.ChooseHistory(ctx, s, o.Repo, o.Point)
	}
	return o, err
}

// chooseStandby sets how a restore uses this machine's standby.
func chooseStandby(s *command.Session, o *restore.Options) (err error) {
	switch o.Standby, err = command.StandbyToUse(s); {
	case err != nil:
		return err
	case s.Bool("keep-standby") && o.Standby == "":
		return s.Usage("--keep-standby requires --standby")
	case o.Standby != "" && o.File != "":
		return s.Usage("--standby cannot be combined with --from-file")
	}
	// A refusal must change nothing, and confirmStaleCaches is called for the finished directory.
	mayRefuse := o.BumpRevision != nil && *o.BumpRevision == 0 && !s.Bool("allow-stale-caches")
	o.StandbyCache, o.MoveStandby = command.StandbyCache(s), !s.Bool("keep-standby") && !mayRefuse
	return nil
}
