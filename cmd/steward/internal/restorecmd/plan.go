package restorecmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/fromfile"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/planner"
)

// planning are the shared flags of the commands that can make a plan.
const planning = command.Reading | command.Changing | command.Spool | command.State | command.DryRun |
	command.Restoring | command.Serving

type planOptions struct {
	point   command.PointOptions
	file    fromfile.Options
	cluster planner.Options
	leases  leaseChoice
	kind    *kind

	source    *source.Source
	deletions deletionCheck
	// later is what the plan discards, once the restore point is known. lost is set once that is counted.
	later *keys.LaterHistory
	lost  *Loss
}

func planCommand() *command.Spec {
	o := &planOptions{kind: newKind()}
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
		Flags: slices.Concat(pointFlags(&o.point), o.file.Flags(), o.clusterFlags(),
			command.Rare(o.cloneFlag(), o.leases.flag()), o.kind.reconcile.flags()),
		Uses: planning, Changes: command.ChangesSystem,
		Infer: true, ChecksCluster: true, Configure: allowMissingEtcd,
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
	c := &o.cluster
	return append([]*command.Flag{
		command.Bool(&c.Single, "single", "make a cluster of this machine's member alone"),
		command.List(&c.Gone, "gone",
			"`MEMBERS` that are left out, and whose etcd is lost or permanently disabled"),
	}, command.Rare(
		command.String(&c.InitialCluster, "initial-cluster", "`LIST` of all members: m1=https://10.0.0.1:2380,m2=...").
			Alias("members").DefaultText("those of the backup"),
		mapFlag(&o.kind.kit).DefaultText("as passed to restore kit"),
		caKeyFlag(&o.kind.kit),
		command.Bool(&c.ThenGrow, "then-grow", "afterwards, add the members that are left out again, as learners"),
		command.List(&c.SkipChecks, "skip-check", "do without the `CHECK`: trial (rebuild and boot), clock, or secrets"),
		command.String(&c.ServerVersion, "server-version", serverVersionUsage),
	)...)
}

func (o *planOptions) cloneFlag() *command.Flag {
	return command.Bool(&o.cluster.Clone, "clone", "make a copy on other addresses while the original cluster continues")
}

// allowMissingEtcd accepts --etcd on an empty master, where that etcd comes with the node kit.
func allowMissingEtcd(c *command.Call, o *config.Options) {
	o.EmptyMachine = o.Etcd != "" && !c.Machine().HasMember()
}

// checkFlags comes before any question.
func (o *planOptions) checkFlags(s *command.Session) error {
	if err := o.cluster.Check(); err != nil {
		return s.Usage("%w", err)
	}
	if o.cluster.ThenGrow && s.JSON() && !s.Flags.DryRun {
		return s.Usage("--then-grow runs several plans: it cannot be combined with -o %s", s.Flags.Output)
	}
	return nil
}

func (o *planOptions) run(ctx context.Context, s *command.Session) error {
	if err := o.file.Check(s.Call, command.Variables(o.point.Flags())...); err != nil {
		return err
	}
	err := o.leases.parse(s)
	if err != nil {
		return err
	}
	o.cluster.EndLeases = func(ctx context.Context, r *planner.Restoration) (datadir.Leases, string, error) {
		var err error
		o.later, o.lost = laterFor(s, r.Located(), r.View(), o.point.Without), nil
		if !o.leases.decided {
			err = o.leases.decide(ctx, s, o.later, o.cluster.HasTrial())
		}
		return o.leases.ended, o.leases.warning, err
	}
	o.cluster.AfterTrial = func(ctx context.Context) (string, error) { return o.leases.finish(ctx, s) }
	if o.file.Name != "" {
		command.BoundMemory()
		return o.restoreFile(ctx, s)
	}
	configureLocal(s)
	_, err = o.restoreCluster(ctx, s)
	return err
}

// restoreCluster plans a restore, asks, and executes this machine's part. It reports whether the plan was
// opened, also with an error.
func (o *planOptions) restoreCluster(ctx context.Context, s *command.Session) (opened bool, err error) {
	leases := o.leases
	for {
		if opened, err = o.restorePoint(ctx, s); !chooseEarlier(err, &o.point) {
			return opened, err
		}
		o.leases, o.deletions, o.cluster.OfSurvivor = leases, deletionCheck{}, false
	}
}

func (o *planOptions) restorePoint(ctx context.Context, s *command.Session) (opened bool, err error) {
	cached, segments := repo.WithSegmentCache(ctx, foreign.TempDir())
	defer segments.Close()
	r, err := o.planRestore(cached, s)
	if err != nil {
		return false, err
	}
	p, err := o.propose(cached, s, r)
	if segments.Close(); err != nil || s.Flags.DryRun {
		return false, err
	}
	runner, err := r.Open(ctx, p)
	if err != nil {
		return false, err
	}
	r.KeepConsent(p, strings.Join(s.Repeat(&o.point.Time, &o.point.Revision, &o.point.ID, &o.file.Name,
		&o.kind.kit.Map), " "))
	if err := nameLocal(s); err != nil {
		return true, err
	}
	err = inviteOthers(s, runner, p)
	if err != nil {
		return true, err
	}
	o.kind.at = r.Located()
	defer o.deletions.warn(ctx, s) // without a trial, only this part reads the whole database
	return true, o.kind.runPart(ctx, &plancmd.Plans{Session: s, Store: r.Plans}, runner, p, p.Parties()[0])
}

// inviteOthers says how the other masters join a plan that this one has made.
func inviteOthers(s *command.Session, runner *plan.Runner, p *plan.Plan) error {
	others := p.Parties()[1:]
	if len(others) == 0 && s.Parent == nil {
		return nil
	}
	code, err := runner.Code(p.ID)
	if err != nil {
		return err
	}
	if s.Parent != nil {
		return s.Parent.Opened(command.OpenPlan{ID: p.ID, Code: code.Reveal(), Others: others})
	}
	s.Note("leave this running, and type on each of the other masters (%s): %s",
		strings.Join(others, ", "), onAnyMaster(s, forward.command))
	s.Note("it asks for this code: %s", code.Reveal())
	s.Note("to see the code again, type here: %s", hint.F("{steward plan code %s}", p.ID))
	return nil
}

func (o *planOptions) planRestore(ctx context.Context, s *command.Session) (*planner.Restoration, error) {
	if err := refuseDistribution(s, &o.point); err != nil {
		return nil, err
	}
	command.BoundMemory()
	if err := o.checkFlags(s); err != nil {
		return nil, err
	}
	if s.Config.Store == "" {
		if !s.Machine().HasMember() {
			s.Note(useDataDir)
		}
		_, err := s.Config.StoreConfig()
		return nil, fail.Hint(err, hint.F("%s; with only a snapshot file: {steward restore plan --from-file FILE}",
			fail.AdviceOf(err)))
	}
	if err := o.choosePlanStore(ctx, s); err != nil {
		return nil, err
	}
	c := o.cluster
	c.OneEtcd, c.StoreWarning = s.Given(&s.Flags.Etcd), o.source.CopyWarning
	if c.File == nil || !isLocal(s) {
		c.SharingWarning = plancmd.SharingWarning(s)
	}
	c.Inspect = func(ctx context.Context, db string, first revision.Revision) {
		o.deletions.inspect(ctx, db, first)
		o.leases.inspect(ctx, db)
		if o.later != nil && o.lost == nil && !s.JSON() {
			o.lost = countLoss(ctx, o.later, keys.LossOptions{Rebuilt: db, Patience: lossPatience})
		}
	}
	c.Users = s.ConsentToUsers
	c.TrialEtcd = []string{ownProgram(), serveName}
	c.Point = func(ctx context.Context, r *repo.Repo) (*repo.Repo, point.Point, error) {
		err := o.source.ChooseHistory(ctx, r)
		return o.source.Repo, o.source.Point, err
	}
	r, err := nodeWithKit(s, o.kind.kit).Plan(ctx, c)
	return r, o.hintDataDir(s, err)
}

// checkPoint looks for signs that the restore point is already after the accident.
func (o *planOptions) checkPoint(ctx context.Context, s *command.Session, r *planner.Restoration) error {
	if o.cluster.File == nil {
		o.deletions.locate(r.View(), r.Located())
		o.deletions.preview(ctx, s, r.Located())
	}
	o.source.Warn(ctx, r.Located())
	return o.deletions.consent(ctx, s)
}

// propose shows the plan with what it will lose, and asks. A dry run answers with it instead.
func (o *planOptions) propose(ctx context.Context, s *command.Session, r *planner.Restoration,
) (*plan.Plan, error) {
	s.Bars.Erase()
	switch {
	case s.JSON():
		o.lost = &Loss{}
	case o.lost == nil: // there was no trial
		o.lost = FindLoss(ctx, s, r.Located(), r.View(), o.point.Without, lossPatience)
	default:
		o.lost.noteUnlisted(ctx, s)
	}
	lost := o.lost
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	p, err := r.Draft()
	if err != nil {
		return nil, err
	}
	show := func(page *term.Page) {
		if !page.Wide {
			r.Summarize(page, lost.summary())
			return
		}
		r.Print(page)
		lost.Print(page)
		page.Line("")
		plancmd.PrintPlan(page, p, o.kind)
	}
	if s.Flags.DryRun {
		return p, cmp.Or(s.Answer(p, show), o.checkPoint(ctx, s, r))
	}
	if err := s.Preview(show); err != nil {
		return nil, err
	}
	if err := o.checkPoint(ctx, s, r); err != nil {
		return nil, err
	}
	return p, s.Confirm(ctx, "Restore the cluster?")
}

// refuseDistribution refuses to restore an etcd that a distribution manages. The hint exports the restore
// point that was asked for, and passes it to the distribution's own command.
func refuseDistribution(s *command.Session, at *command.PointOptions) error {
	m := s.Machine()
	if m.Owner == nil {
		return nil
	}
	point := s.RepeatEach(&at.ID, &at.Revision, &at.Time, &at.Timeline, &at.Without)
	args := host.ExportArgs(append(point, s.CommonArgs()...))
	return m.RefuseRestore(hint.Command{Words: args}.String())
}

const useDataDir = "if you start etcd yourself, use `steward restore data-dir` instead"

// hintDataDir advises `restore data-dir` on a machine whose etcd a plan cannot stop and start. The advice to
// restore a node kit remains only if the repository may have one.
func (o *planOptions) hintDataDir(s *command.Session, err error) error {
	empty, ok := errors.AsType[*planner.NoMemberError](err)
	if !ok {
		return err
	}
	if empty.MayHaveKit {
		s.Note(useDataDir)
		return err
	}
	args := s.Repeat(append(command.Variables(append(o.point.Flags(), o.file.Flags()...)),
		&s.Flags.DryRun, &o.cluster.Single)...)
	if !command.HasIdentity(s) && command.OwnRecipient(command.ExampleIdentity) != "" {
		args = append(args, "--identity", command.ExampleIdentity)
	}
	advice := "if you start etcd yourself, restore its data directory"
	if !command.HasIdentity(s) && !slices.Contains(args, "--identity") {
		advice += " (an encrypted backup also needs --identity FILE)"
	}
	return command.HintWithExample(err, []string{advice}, command.NewDataDirHint(s, args))
}
