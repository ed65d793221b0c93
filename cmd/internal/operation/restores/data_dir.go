package restores

import (
	"cmp"
	"context"
	"errors"
	"os"

	"etcd-steward/backup"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/restore"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/planner"
	"etcd-steward/restore/survivor"
)

// DataDirOperation is that of [DataDir].
var DataDirOperation = session.Operation{
	Command: "restore data-dir", Changes: session.ChangesSystem, NoEtcd: true, Infer: true,
}

// DataDirOptions are those of one member's restore.
type DataDirOptions struct {
	Point
	// Member describes the new directory. The session adds where its data come from.
	Member  restore.Options
	Leases  LeaseChoice
	Standby session.StandbyOptions
	// KeepStandby copies the standby's database instead of moving it.
	KeepStandby bool
	// AllowStaleCaches accepts a Kubernetes database without a bump.
	AllowStaleCaches bool
}

// A dataDirRun is one run of [DataDir].
type dataDirRun struct {
	DataDirOptions
	deletions DeletionCheck
	result    restore.Result
}

// DataDir restores one member's data directory, offline. It answers with the result, and returns it.
func DataDir(ctx context.Context, s *session.Session, o DataDirOptions) (restore.Result, error) {
	session.BoundMemory()
	for {
		d := &dataDirRun{DataDirOptions: o}
		if err := d.restorePoint(ctx, s); !chooseEarlier(err, &o.At) {
			return d.result, err
		}
	}
}

func (d *dataDirRun) restorePoint(ctx context.Context, s *session.Session) error {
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
			file, err = d.File.Open(ctx, s)
		}
		return file, err
	}
	plan, err := restore.Prepare(ctx, o)
	if err != nil {
		return hintMissingFlags(s, err)
	}
	if d.AllowStaleCaches && plan.Bump > 0 {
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
func (d *dataDirRun) restore(ctx context.Context, s *session.Session, plan *restore.Plan, outsider bool,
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
	d.deletions.Warn(ctx, s)
	if err := s.Confirm(ctx, "Restore into "+plan.DataDir+"?"); err != nil {
		return err
	}
	res, err := plan.Execute(ctx)
	if err != nil {
		return err
	}
	if d.File.Name != "" {
		recordFile(ctx, s, &res, outsider)
	}
	if _, err := d.Leases.finish(ctx, s); err != nil { // the directory is complete, and must be reported
		res.Warn("not checked whether locks have changed their holder: " + err.Error())
	}
	return d.answer(s, res)
}

func (d *dataDirRun) answer(s *session.Session, res restore.Result) error {
	if d.Leases.warning != "" && d.Leases.ended.IsZero() {
		res.Warn(d.Leases.warning) // the plan lacks it if the comparison was postponed
		res.Notes = append(res.Notes, "before a restore with --end-leases, move this directory away")
	}
	if s.Config.Stores().CopyInUse() != "" {
		defer s.Note("restored from a copy: once etcd runs and the first store answers, type: %s",
			adoptAfterCopy)
	}
	if f := d.deletions.finder; f != nil && len(f.Losses()) > 0 { // the others must restore the same point
		for i := range res.Others {
			res.Others[i].Args = append(res.Others[i].Args, session.AcceptDeletionsFlag)
		}
	}
	d.result = res
	shown := res
	if k0s := s.Machine().Controller(); k0s != nil && res.DataDir == k0s.DataDir() {
		shown.EtcdFlags = []string{"k0s", "start"}
		defer s.Note("before the start, %s", k0s.CheckManifests())
	}
	return s.Answer(res, shown.Print)
}

// chooseLeases returns the plan with the leases that end. The token of the new cluster depends on them.
func (d *dataDirRun) chooseLeases(ctx context.Context, s *session.Session, o restore.Options,
	plan *restore.Plan, file *foreign.File,
) (_ *restore.Plan, err error) {
	stored, at := &keys.Repo{View: backup.ViewOptions{Repo: o.Repo, Identities: o.Identities}}, plan.Located()
	d.Leases.joining = o.InitialClusterToken != "" && len(plan.Members) > 1
	if !d.Leases.decided && at == nil {
		if stored, err = keys.OpenFile(file, ""); err == nil {
			at, err = stored.Locate(ctx, point.Point{})
		}
	}
	if err == nil && !d.Leases.decided {
		later := &keys.LaterHistory{
			Repo: stored, At: at, Without: segments(d.At.Without), Scratch: s.SpoolDir, Patience: glance,
		}
		// A file has no change log to read again, and a standby is kept so that most of it need not be read.
		err = d.Leases.decide(ctx, s, later, !s.Flags.DryRun && o.File == "" && o.Standby == "")
	}
	if o.EndLeases = d.Leases.ended; err == nil && !o.EndLeases.IsZero() {
		plan, err = restore.Prepare(ctx, o)
	}
	if err == nil && d.Leases.warning != "" {
		plan.Notes = append(plan.Notes, d.Leases.warning)
	}
	return plan, err
}

// previewDeletions reads what is at hand, if a person can still choose another restore point.
func (d *dataDirRun) previewDeletions(ctx context.Context, s *session.Session, o restore.Options,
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
		d.deletions.Inspect(ctx, file.DB, 0)
	}
}

// inspect is a restore.Inspector.
func (d *dataDirRun) inspect(ctx context.Context, db string, first revision.Revision) {
	d.deletions.Inspect(ctx, db, first)
	d.Leases.inspect(ctx, db)
}

// confirmStaleCaches asks before a Kubernetes database is restored without a bump. --yes is no answer.
func (d *dataDirRun) confirmStaleCaches(ctx context.Context, c *session.Session, warning string) error {
	c.Warn("%s", warning)
	switch {
	case d.AllowStaleCaches:
		return nil
	case c.Interactive() && !c.Flags.Yes:
		return session.AskYes(ctx, c, "Restore this Kubernetes database without a bump?")
	}
	return fail.Refused(errors.New("refusing to restore a Kubernetes database without a revision bump"),
		"omit --bump-revision 0; or add --allow-stale-caches, and restart every Kubernetes component")
}

func (d *dataDirRun) restoreOptions(ctx context.Context, s *session.Session) (restore.Options, error) {
	o := d.Member
	o.File, o.SkipHashCheck = d.File.Name, d.File.SkipHashCheck
	o.Etcd = cmp.Or(restore.EtcdHere(s.Machine(), s.EtcdName(), o.DataDir), etcdOfEnvironment(s.Machine()))
	o.CommonArgs, o.Progress, o.Inspect = s.CommonArgs(), s.Bars.Update, d.inspect
	o.Users = s.ConsentToUsers
	o.Consent = func(ctx context.Context) error { return d.deletions.consent(ctx, s) }
	o.History.Quota = cmp.Or(o.History.Quota, s.Quota())
	o.ConfirmStaleCaches = func(ctx context.Context, warning string) error {
		return d.confirmStaleCaches(ctx, s, warning)
	}
	err := d.chooseStandby(s, &o)
	if err != nil {
		return o, err
	}
	o.EndLeases, o.Point = d.Leases.ended, d.At
	if o.File == "" && s.Flags.SpoolDir != "" && !s.IsStep() {
		return o, s.Usage("--spool-dir requires --from-file")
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
	src, err := source.Choose(ctx, s,
		source.Request{Use: source.Restoring, Point: o.Point, IsNamed: d.IsNamed})
	if err == nil {
		o.Repo, o.Point, o.CommonArgs = src.Repo, src.Point, s.CommonArgs()
	}
	return o, err
}

// chooseStandby sets how a restore uses this machine's standby.
func (d *dataDirRun) chooseStandby(s *session.Session, o *restore.Options) (err error) {
	switch o.Standby, err = d.Standby.Dir(s); {
	case err != nil:
		return err
	case d.KeepStandby && o.Standby == "":
		return s.Usage("--keep-standby requires --standby")
	case o.Standby != "" && o.File != "":
		return s.Usage("--standby cannot be combined with --from-file")
	}
	// A refusal must change nothing, and confirmStaleCaches is called for the finished directory.
	mayRefuse := o.BumpRevision != nil && *o.BumpRevision == 0 && !d.AllowStaleCaches
	o.StandbyCache, o.MoveStandby = d.Standby.Cache(s), !d.KeepStandby && !mayRefuse
	return nil
}

// checkRestoreStore reports a missing store together with what else is known to be missing.
func checkRestoreStore(s *session.Session, o restore.Options) error {
	if o.File != "" || s.Config.Store != "" {
		return nil
	}
	_, err := s.Config.StoreConfig()
	missing := fail.Missing{{Problem: err.Error(), Flag: "--store", Example: "URL"}}
	if st, err := os.Stat(session.ExampleStore); err == nil && st.IsDir() {
		missing[0].Example = session.ExampleStore
	}
	if o.DataDir == "" && o.Etcd == nil {
		missing = append(missing, fail.Need{Problem: "--data-dir is required", Flag: "--data-dir"})
	}
	if !session.HasIdentity(s) {
		missing = append(missing,
			fail.Need{Problem: "--identity is required if the backup is encrypted", Flag: "--identity"})
	}
	return fail.New(fail.Usage, missing, fail.AdviceOf(err))
}

// hintMissingFlags adds the complete command to the hint of a `restore data-dir` that lacks flags.
func hintMissingFlags(s *session.Session, err error) error {
	missing, ok := errors.AsType[fail.Missing](err)
	if !ok {
		return err
	}
	examples := map[string]string{"--data-dir": session.UnusedName(session.ExampleDataDir), "--identity": "FILE"}
	if session.OwnRecipient(session.ExampleIdentity) != "" {
		examples["--identity"] = session.ExampleIdentity
	}
	args := s.RetypeAll()
	for _, need := range missing {
		args = append(args, need.Flag)
		if value := cmp.Or(need.Example, examples[need.Flag]); value != "" {
			args = append(args, value)
		}
	}
	return session.HintWithExample(err, []hint.Text{fail.AdviceOf(err)}, session.DataDirHint(s, args))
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
