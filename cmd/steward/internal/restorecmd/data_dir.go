package restorecmd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strconv"

	"etcd-steward/backup"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/fromfile"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/restore"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/planner"
	"etcd-steward/restore/survivor"
)

type dataDirOptions struct {
	// member has the values that need no parsing.
	member           restore.Options
	point            command.PointOptions
	file             fromfile.Options
	standby          command.StandbyOptions
	bump, mode       string
	allowStaleCaches bool
	keepStandby      bool
	deletions        deletionCheck
	leases           leaseChoice
}

func dataDirCommand() *command.Spec {
	d := new(dataDirOptions)
	return &command.Spec{
		Name: "data-dir", Summary: "restore one member's data directory, offline",
		Help: `Run it on each master, after you have stopped etcd and kube-apiserver on all of them. There it
needs no flags. Elsewhere it needs --data-dir, and also --name if the backup has several members.`,
		Details: `On a master, name, directories and URLs are those of this machine's etcd, and the members
are those of the backed-up cluster. By default it restores the newest reachable revision. It verifies every
byte, then prints the flags for etcd's first start and the commands for the other members.

A directory that is not empty is refused: move it aside first. "steward restore plan" does all of this on all
masters. The new cluster gets its own token and ID, and a revision above all earlier ones, so that Kubernetes'
caches notice.`,
		Examples: []string{
			"steward restore data-dir --data-dir restored",
			`steward restore data-dir --to-time "10 minutes ago" --dry-run`,
		},
		Flags: d.flags(),
		Uses: command.Reading | command.Asking | command.WhichEtcd | command.Spool | command.DryRun |
			command.Restoring | command.Serving,
		Changes: command.ChangesSystem, Preserves: true, Infer: true,
		OnlyShows: func(*command.Call) bool { return d.member.Clone }, // the audit log is the original's
		Run:       d.run,
	}
}

func (d *dataDirOptions) flags() []*command.Flag {
	o := &d.member
	return slices.Concat(pointFlags(&d.point), d.file.Flags(), []*command.Flag{
		command.String(&o.DataDir, "data-dir", "empty or missing `DIR` to fill").DefaultText("etcd's own"),
		command.String(&o.Name, "name", "this member's `NAME`").DefaultText("as configured"),
		command.Bool(&o.Single, "single", "make a cluster of this member alone"),
	}, command.Rare(
		command.String(&o.WALDir, "wal-dir", "`DIR` for the write-ahead log").DefaultText("inside the data directory").
			EmptyIsUnset(),
		command.String(&o.InitialCluster, "initial-cluster",
			"`LIST` of all members, the same on every host: m1=https://10.0.0.1:2380,m2=...").
			DefaultText("those of the backup"),
		command.String(&o.InitialClusterToken, "initial-cluster-token",
			"`TOKEN` of the new cluster, the same on every host").DefaultText("a new one").EmptyIsUnset(),
		command.List(&o.InitialAdvertisePeerURLs, "initial-advertise-peer-urls", "this member's peer `URLS`").
			DefaultText("as configured"),
		command.String(&d.bump, "bump-revision", "add this `NUMBER` to the revision; 0 keeps the exact history").
			DefaultText("above every revision in the repository"),
		command.Bool(&d.allowStaleCaches, "allow-stale-caches", "accept --bump-revision 0 for a Kubernetes database"),
		command.Bool(&o.MarkCompacted, "mark-compacted", "mark the history as compacted, as etcdutl does; a bump implies it"),
		d.leases.flag(),
		command.String(&o.ServerVersion, "server-version", serverVersionUsage),
		command.Bool(&o.AllowSameClusterID, "allow-same-cluster-id",
			"accept a cluster ID that was used before: old members could join"),
		command.Bool(&o.Clone, "clone", "make a copy while the original continues: the store is only read"),
		command.String(&o.Owner, "owner", "`USER:GROUP` of the result").
			DefaultText("the user of this machine's etcd, or the previous owner"),
		command.String(&d.mode, "mode", "octal `MODE` of the data directory").DefaultText("0700"),
	), command.Rare(append(d.standby.Flags(),
		command.Bool(&d.keepStandby, "keep-standby", "copy the standby's database instead of moving it"))...))
}

func (d *dataDirOptions) run(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	leases := d.leases
	for {
		if err := d.restorePoint(ctx, s); !chooseEarlier(err, &d.point) {
			return err
		}
		d.leases, d.deletions = leases, deletionCheck{}
	}
}

func (d *dataDirOptions) restorePoint(ctx context.Context, s *command.Session) error {
	ctx, segments := repo.WithSegmentCache(ctx, foreign.TempDir())
	defer segments.Close()
	o, err := d.restoreOptions(ctx, s)
	if err != nil {
		return hintMissingFlags(s, err)
	}
	var file *foreign.File
	defer func() { file.Close() }()
	o.OpenFile = func(ctx context.Context) (_ *foreign.File, err error) {
		if file == nil { // a pipe cannot be read twice
			file, err = d.file.Open(ctx, s)
		}
		return file, err
	}
	plan, err := restore.Prepare(ctx, o)
	if err != nil {
		return hintMissingFlags(s, err)
	}
	if d.allowStaleCaches && plan.Bump > 0 {
		return s.Usage("--allow-stale-caches requires --bump-revision 0")
	}
	plan, err = d.chooseLeases(ctx, s, o, plan, file)
	if err != nil {
		return err
	}
	if o.File == "" && o.Standby == "" && o.StandbyCache != "" {
		s.Note("this machine has a standby: if you trust its stewardd, --standby is faster")
	}
	outsider := o.File != "" && warnOutsider(ctx, s)
	d.previewDeletions(ctx, s, o, plan.Located(), file)
	segments.StopGrowing()
	return d.restore(ctx, s, plan, outsider)
}

// restore shows the plan, asks, and executes it. outsider is the result of warnOutsider for a file.
func (d *dataDirOptions) restore(ctx context.Context, s *command.Session, plan *restore.Plan, outsider bool,
) error {
	if s.Flags.DryRun {
		if err := s.Answer(plan, plan.Print); err != nil {
			return err
		}
		defer s.Note("dry run: nothing was changed")
		return d.deletions.consent(ctx, s)
	}
	if err := s.PreviewUnlessYes(planner.SummarizeMember(plan)); err != nil {
		return err
	}
	d.deletions.warn(ctx, s)
	if err := s.Confirm(ctx, "Restore into "+plan.DataDir+"?"); err != nil {
		return err
	}
	res, err := plan.Execute(ctx)
	if err != nil {
		return err
	}
	if d.file.Name != "" {
		recordFile(ctx, s, &res, outsider)
	}
	if _, err := d.leases.finish(ctx, s); err != nil { // the directory is complete, and must be reported
		res.Warn("not checked whether locks have changed their holder: " + err.Error())
	}
	return d.answer(s, res)
}

func (d *dataDirOptions) answer(s *command.Session, res restore.Result) error {
	if d.leases.warning != "" && d.leases.ended.IsZero() {
		res.Warn(d.leases.warning) // the plan lacks it if the comparison was postponed
		res.Notes = append(res.Notes, "before a restore with --end-leases, move this directory away")
	}
	if s.Config.Stores().CopyInUse() != "" {
		defer s.Note("restored from a copy: once etcd runs and the first store answers, type: %s",
			adoptAfterCopy)
	}
	if f := d.deletions.finder; f != nil && len(f.Losses()) > 0 { // the others must restore the same point
		for i := range res.Others {
			res.Others[i].Args = append(res.Others[i].Args, command.AcceptDeletionsFlag)
		}
	}
	shown := res
	if k0s := s.Machine().Controller(); k0s != nil && res.DataDir == k0s.DataDir() {
		shown.EtcdFlags = []string{"k0s", "start"}
		defer s.Note("before the start, %s", k0s.CheckManifests())
	}
	return s.Answer(res, shown.Print)
}

// chooseLeases returns the plan with the leases that end. The token of the new cluster depends on them.
func (d *dataDirOptions) chooseLeases(ctx context.Context, s *command.Session, o restore.Options,
	plan *restore.Plan, file *foreign.File,
) (_ *restore.Plan, err error) {
	stored, at := &keys.Repo{View: backup.ViewOptions{Repo: o.Repo, Identities: o.Identities}}, plan.Located()
	d.leases.joining = o.InitialClusterToken != "" && len(plan.Members) > 1
	if !d.leases.decided && at == nil {
		if stored, err = keys.OpenFile(file, ""); err == nil {
			at, err = stored.Locate(ctx, point.Point{})
		}
	}
	if err == nil && !d.leases.decided {
		later := &keys.LaterHistory{
			Repo: stored, At: at, Without: d.point.Without, Scratch: s.SpoolDir, Patience: glance,
		}
		// A file has no change log to read again, and a standby is kept so that most of it need not be read.
		err = d.leases.decide(ctx, s, later, !s.Flags.DryRun && o.File == "" && o.Standby == "")
	}
	if o.EndLeases = d.leases.ended; err == nil && !o.EndLeases.IsZero() {
		plan, err = restore.Prepare(ctx, o)
	}
	if err == nil && d.leases.warning != "" {
		plan.Notes = append(plan.Notes, d.leases.warning)
	}
	return plan, err
}

// previewDeletions reads what is at hand, if a person can still choose another restore point.
func (d *dataDirOptions) previewDeletions(ctx context.Context, s *command.Session, o restore.Options,
	at *point.Located, file *foreign.File,
) {
	if at != nil {
		d.deletions.locate(backup.ViewOptions{Repo: o.Repo, Identities: o.Identities}, at)
	}
	switch {
	case s.Flags.Yes && !s.Flags.DryRun:
	case at != nil:
		d.deletions.preview(ctx, s, at)
	case file != nil:
		d.deletions.inspect(ctx, file.DB, 0)
	}
}

// inspect is a restore.Inspector.
func (d *dataDirOptions) inspect(ctx context.Context, db string, first revision.Revision) {
	d.deletions.inspect(ctx, db, first)
	d.leases.inspect(ctx, db)
}

// confirmStaleCaches asks before a Kubernetes database is restored without a bump. --yes is no answer.
func (d *dataDirOptions) confirmStaleCaches(ctx context.Context, c *command.Call, warning string) error {
	c.Warn("%s", warning)
	switch {
	case d.allowStaleCaches:
		return nil
	case c.Interactive() && !c.Flags.Yes:
		return command.AskYes(ctx, c, "Restore this Kubernetes database without a bump?")
	}
	return fail.Refused(errors.New("refusing to restore a Kubernetes database without a revision bump"),
		"omit --bump-revision 0; or add --allow-stale-caches, and restart every Kubernetes component")
}

func (d *dataDirOptions) restoreOptions(ctx context.Context, s *command.Session) (restore.Options, error) {
	o := d.member
	o.File, o.SkipHashCheck = d.file.Name, d.file.SkipHashCheck
	o.Etcd = cmp.Or(restore.EtcdHere(s.Machine(), s.EtcdName(), o.DataDir), etcdOfEnvironment(s.Machine()))
	o.CommonArgs, o.Progress, o.Inspect = s.CommonArgs(), s.Bars.Update, d.inspect
	o.Users = s.ConsentToUsers
	o.Consent = func(ctx context.Context) error { return d.deletions.consent(ctx, s) }
	o.History.Quota = s.Quota()
	o.ConfirmStaleCaches = func(ctx context.Context, warning string) error {
		return d.confirmStaleCaches(ctx, s.Call, warning)
	}
	if s.Given(&d.bump) {
		n, err := strconv.ParseInt(d.bump, 10, 64)
		if err != nil || n < 0 {
			return o, s.Usage("--bump-revision %q: want 0 or more", d.bump)
		}
		o.BumpRevision = &n
	}
	if s.Given(&d.mode) {
		n, err := strconv.ParseUint(d.mode, 8, 32)
		if err != nil || n == 0 || n > 0o777 {
			return o, s.Usage("--mode %q: want an octal mode, as in 0700", d.mode)
		}
		o.Mode = os.FileMode(n)
	}
	err := cmp.Or(d.leases.parse(s), d.chooseStandby(s, &o))
	if err != nil {
		return o, err
	}
	o.EndLeases = d.leases.ended
	if o.File == "" && s.Given(&s.Flags.SpoolDir) {
		return o, s.Usage("--spool-dir requires --from-file")
	}
	if o.Point, err = d.point.Point(s.Call); err != nil {
		return o, err
	}
	if err := checkRestoreStore(s, o); err != nil {
		return o, err
	}
	if o.File != "" { // only an encrypted file leads to a question
		s.TypedIdentities, err = s.Identities()
		return o, cmp.Or(err, survivor.RefuseV2Snapshot(o.File))
	}
	if o.Identities, err = s.IdentitiesFor(ctx, o.Point); err != nil {
		return o, err
	}
	s.TypedIdentities = o.Identities
	src, err := source.Choose(ctx, s, source.Request{Use: source.Restoring, Point: o.Point, Flags: &d.point})
	if err == nil {
		o.Repo, o.Point, o.CommonArgs = src.Repo, src.Point, s.CommonArgs()
	}
	return o, err
}

// chooseStandby sets how a restore uses this machine's standby.
func (d *dataDirOptions) chooseStandby(s *command.Session, o *restore.Options) (err error) {
	switch o.Standby, err = d.standby.Dir(s); {
	case err != nil:
		return err
	case d.keepStandby && o.Standby == "":
		return s.Usage("--keep-standby requires --standby")
	case o.Standby != "" && o.File != "":
		return s.Usage("--standby cannot be combined with --from-file")
	}
	// A refusal must change nothing, and confirmStaleCaches is called for the finished directory.
	mayRefuse := o.BumpRevision != nil && *o.BumpRevision == 0 && !d.allowStaleCaches
	o.StandbyCache, o.MoveStandby = d.standby.Cache(s), !d.keepStandby && !mayRefuse
	return nil
}

// checkRestoreStore reports a missing store together with what else is known to be missing.
func checkRestoreStore(s *command.Session, o restore.Options) error {
	if o.File != "" || s.Config.Store != "" {
		return nil
	}
	_, err := s.Config.StoreConfig()
	missing := fail.Missing{{Problem: err.Error(), Flag: "--store", Example: "URL"}}
	if st, err := os.Stat(command.ExampleStore); err == nil && st.IsDir() {
		missing[0].Example = command.ExampleStore
	}
	if o.DataDir == "" && o.Etcd == nil {
		missing = append(missing, fail.Need{Problem: "--data-dir is required", Flag: "--data-dir"})
	}
	if !command.HasIdentity(s) {
		missing = append(missing,
			fail.Need{Problem: "--identity is required if the backup is encrypted", Flag: "--identity"})
	}
	return fail.New(fail.Usage, missing, fail.AdviceOf(err))
}

// hintMissingFlags adds the complete command to the hint of a `restore data-dir` that lacks flags.
func hintMissingFlags(s *command.Session, err error) error {
	missing, ok := errors.AsType[fail.Missing](err)
	if !ok {
		return err
	}
	examples := map[string]string{"--data-dir": command.UnusedName(command.ExampleDataDir), "--identity": "FILE"}
	if command.OwnRecipient(command.ExampleIdentity) != "" {
		examples["--identity"] = command.ExampleIdentity
	}
	args := s.RepeatAll()
	for _, need := range missing {
		args = append(args, need.Flag)
		if value := cmp.Or(need.Example, examples[need.Flag]); value != "" {
			args = append(args, value)
		}
	}
	return command.HintWithExample(err, []hint.Text{fail.AdviceOf(err)}, command.DataDirHint(s, args))
}

// etcdOfEnvironment returns the member that etcd's own variables describe, as in its pod. It is nil without
// them, and on a machine that defines an etcd.
func etcdOfEnvironment(m *host.Machine) *restore.Etcd {
	of := func(flag string) string { return os.Getenv(conf.FlagVariable(flag)) }
	e := &restore.Etcd{
		Label: "the ETCD_* variables", Name: of("name"), DataDir: of("data-dir"), WALDir: of("wal-dir"),
		PeerURLs: conf.SplitList(of("initial-advertise-peer-urls")), InitialCluster: of("initial-cluster"),
	}
	if len(m.Etcds) > 0 || len(e.PeerURLs) == 0 {
		return nil
	}
	return e
}
