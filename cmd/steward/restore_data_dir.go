package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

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
	g := group("restore", "restore a whole cluster by plan, or one member offline",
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
		Flags: append(pointFlags(), []cli.Flag{
			textFlag("from-file",
				"restore this snapshot `FILE`: from etcdctl, or a downloaded object (.zst, .age)"),
			boolFlag("skip-hash-check", "accept a --from-file without etcd's hash, such as a copied db file"),
			textFlag("data-dir", "`DIR` to restore into; it must be empty or missing (default: etcd's own)"),
			textFlag("wal-dir", "`DIR` for the write-ahead log (default: inside the data directory)"),
			textFlag("name", "this member's `NAME` (default: as configured)"),
			textFlag("initial-cluster",
				"`LIST` of all members, the same on every host: m1=https://10.0.0.1:2380,m2=... "+
					"(default: those of the backup)"),
			boolFlag("single", "make a cluster of this member alone"),
			textFlag("initial-cluster-token",
				"`TOKEN` of the new cluster, the same on every host (default: a new one)"),
			listFlag("initial-advertise-peer-urls", "this member's peer `URLS` (default: as configured)"),
			&cli.StringFlag{
				Name: "bump-revision", Usage: "add this `NUMBER` to the revision; 0 keeps the exact history",
				DefaultText: "above every revision in the repository",
			},
			boolFlag("allow-stale-caches", "accept --bump-revision 0 for a Kubernetes database"),
			boolFlag("mark-compacted", "mark the history as compacted, as etcdutl does; a bump implies it"),
			textFlag("server-version",
				"`MINOR` version of the etcd that will run, if older than the backed-up one (3.5)"),
			boolFlag("allow-same-cluster-id",
				"accept a cluster ID that was used before: old members could join"),
			&cli.StringFlag{
				Name: "owner", Usage: "`USER:GROUP` of the result",
				DefaultText: "the user of this machine's etcd, or the previous owner",
			},
			&cli.StringFlag{Name: "mode", Usage: "octal `MODE` of the data directory", DefaultText: "0700"},
			standbyFlag(), boolFlag("keep-standby", "copy the standby's database instead of moving it"),
			noStandbyFlag(), dryRunFlag(),
		}...),
		Action: restoring(restoreDataDir),
	}
}

func restoreDataDir(ctx context.Context, s *session) error {
	boundMemory()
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
		return s.usage("--allow-stale-caches requires --bump-revision 0")
	}
	if o.File == "" && o.Standby == "" && o.StandbyCache != "" {
		s.note("this machine has a standby: if you trust its stewardd, --standby is faster")
	}
	if s.Bool("dry-run") {
		if err := s.answer(plan, plan.Print); err != nil {
			return err
		}
		s.note("dry run: nothing was changed")
		return nil
	}
	if !s.Bool("yes") {
		if err := s.preview(plan.Print); err != nil {
			return err
		}
	}
	if err := s.confirm(ctx, "Restore into "+plan.DataDir+"?"); err != nil {
		return err
	}
	res, err := plan.Execute(ctx)
	if err != nil {
		return err
	}
	if o.File != "" && explainRestore(ctx, s, res.ClusterID, res.NewRevision) {
		advisesAdoption := func(note string) bool { return strings.Contains(note, lineage.AcceptCommand) }
		res.Recorded, res.Notes = true, slices.DeleteFunc(res.Notes, advisesAdoption)
	}
	if s.cfg.Stores().CopyInUse() != "" {
		defer s.note("restored from a copy: once etcd runs and the first store answers, type: %s",
			adoptAfterCopy)
	}
	return s.answer(res, res.Print)
}

// confirmStaleCaches asks before a Kubernetes database is restored without a bump. --yes is no answer.
func confirmStaleCaches(ctx context.Context, c *call, warning string) error {
	c.note("warning: %s", warning)
	switch {
	case c.Bool("allow-stale-caches"):
		return nil
	case c.interactive() && !c.Bool("yes"):
		return askYes(ctx, c, "Restore this Kubernetes database without a bump?")
	}
	return fail.Refused(errors.New("refusing to restore a Kubernetes database without a revision bump"),
		"omit --bump-revision 0; or add --allow-stale-caches, and restart every Kubernetes component")
}

func restoreOptions(ctx context.Context, s *session) (restore.Options, error) {
	o := restore.Options{
		File: s.String("from-file"), SkipHashCheck: s.Bool("skip-hash-check"),
		DataDir: s.String("data-dir"), WALDir: s.String("wal-dir"),
		Name: s.String("name"), InitialCluster: s.String("initial-cluster"),
		InitialClusterToken:      s.String("initial-cluster-token"),
		InitialAdvertisePeerURLs: s.words("initial-advertise-peer-urls"),
		MarkCompacted:            s.Bool("mark-compacted"), ServerVersion: s.String("server-version"),
		AllowSameClusterID: s.Bool("allow-same-cluster-id"), Owner: s.String("owner"),
		Single:     s.Bool("single"),
		Etcd:       restore.EtcdHere(host.Detect("/"), s.String("etcd"), s.String("data-dir")),
		CommonArgs: s.commonArgs(),
		Progress:   s.bars.Update,
		ConfirmStaleCaches: func(ctx context.Context, warning string) error {
			return confirmStaleCaches(ctx, s.call, warning)
		},
	}
	if s.IsSet("bump-revision") {
		n, err := strconv.ParseInt(s.String("bump-revision"), 10, 64)
		if err != nil || n < 0 {
			return o, s.usage("--bump-revision %q: want 0 or more", s.String("bump-revision"))
		}
		o.BumpRevision = &n
	}
	if s.IsSet("mode") {
		n, err := strconv.ParseUint(s.String("mode"), 8, 32)
		if err != nil || n == 0 || n > 0o777 {
			return o, s.usage("--mode %q: want an octal mode, as in 0700", s.String("mode"))
		}
		o.Mode = os.FileMode(n)
	}
	err := chooseStandby(s, &o)
	if err != nil {
		return o, err
	}
	if o.Point, err = s.point(s.String("id"), "to"); err != nil {
		return o, err
	}
	if err := checkRestoreStore(s, o); err != nil {
		return o, err
	}
	if o.Identities, err = s.identitiesOrAsk(ctx); err != nil || o.File != "" {
		return o, err
	}
	s.typedIdentities = o.Identities
	if err := fallBack(ctx, s, o.Point); err != nil {
		return o, err
	}
	o.CommonArgs = s.commonArgs()
	if o.Repo, err = s.repository(ctx); err == nil {
		o.Point, err = chooseHistory(ctx, s, o.Repo, o.Point)
	}
	return o, err
}

// chooseStandby sets how a restore uses this machine's standby.
func chooseStandby(s *session, o *restore.Options) (err error) {
	switch o.Standby, err = standbyToUse(s); {
	case err != nil:
		return err
	case s.Bool("keep-standby") && o.Standby == "":
		return s.usage("--keep-standby requires --standby")
	case o.Standby != "" && o.File != "":
		return s.usage("--standby cannot be combined with --from-file")
	}
	// A refusal must change nothing, and confirmStaleCaches is called for the finished directory.
	mayRefuse := o.BumpRevision != nil && *o.BumpRevision == 0 && !s.Bool("allow-stale-caches")
	o.StandbyCache, o.MoveStandby = standbyCache(s), !s.Bool("keep-standby") && !mayRefuse
	return nil
}

// commonArgs returns the flags and variables of this run that name store, cluster, identity and trusted
// hosts, for the commands that are printed for the other hosts. None of them is a secret.
func (c *call) commonArgs() []string {
	args := c.storeArgs()
	for _, f := range c.identityFiles() {
		args = append(args, "--identity", f)
	}
	for _, pin := range c.words("trust") {
		args = append(args, "--trust", pin)
	}
	if why := c.String("allow-unsigned"); why != "" {
		args = append(args, "--allow-unsigned", why)
	}
	return args
}

// storeArgs returns those that name store and cluster.
func (c *call) storeArgs() []string {
	var args []string
	add := func(flag, env string) {
		if v := c.value(flag, env); v != "" {
			if flag == "store" {
				v = absoluteStore(c, v)
			}
			args = append(args, "--"+flag, v)
		}
	}
	add("config", "STEWARD_CONFIG")
	add("cluster", "STEWARD_CLUSTER")
	for _, s := range settings {
		switch {
		case s.part != everywhere && s.part != anyStore:
		case s.env != "":
			add(s.flag, s.env)
		case c.Bool(s.flag):
			args = append(args, "--"+s.flag)
		}
	}
	return args
}
