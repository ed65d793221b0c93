package restores

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/planstore"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/planner"
)

// The operations of [Plan] and [Continue].
var (
	PlanOperation = session.Operation{
		Command: "restore plan", Changes: session.ChangesSystem,
		Infer: true, ChecksCluster: true, Configure: session.AllowMissingEtcd,
	}
	ContinueOperation = session.Operation{
		Command: "restore run", Args: "[PLAN]", Changes: session.ChangesSystem,
		Infer: true, ChecksCluster: true, Configure: session.AllowMissingEtcd,
	}
)

// A Point is what a restore reads: a point in the store, or a file.
type Point struct {
	At point.Point
	// IsNamed is that of [source.Request].
	IsNamed bool
	File    source.File
}

// pointFlags name a point in the store.
var pointFlags = []string{"id", "to-revision", "to-time", "timeline", "without-segment"}

// PlanOptions are those of a new restore of the whole cluster.
type PlanOptions struct {
	Point
	Kind
	Cluster planner.Options
	Leases  LeaseChoice
}

// A planning is one run of [Plan].
type planning struct {
	PlanOptions
	source    *source.Source
	deletions DeletionCheck
	// later is what the plan discards, once the restore point is known. lost is set once that is counted.
	later *keys.LaterHistory
	lost  *Loss
}

// checkFlags comes before any question.
func (o *planning) checkFlags(s *session.Session) error {
	if err := o.Cluster.Check(); err != nil {
		return s.Usage("%w", err)
	}
	if o.Cluster.ThenGrow && s.JSON() && !s.Flags.DryRun {
		return s.Usage("--then-grow runs several plans: it cannot be combined with -o %s", s.Flags.Output)
	}
	return nil
}

// Plan plans the restore of the whole cluster, asks, and executes this master's part. A dry run answers with
// the plan, and returns nil.
func Plan(ctx context.Context, s *session.Session, o PlanOptions) (*Finished, error) {
	p := &planning{PlanOptions: o}
	err := p.run(ctx, s)
	return p.Finished, err
}

func (o *planning) run(ctx context.Context, s *session.Session) error {
	err := o.File.Check(s, pointFlags...)
	if err != nil {
		return err
	}
	o.Cluster.EndLeases = func(ctx context.Context, r *planner.Restoration) (datadir.Leases, string, error) {
		var err error
		o.later, o.lost = laterFor(s, r.Located(), r.View(), o.At.Without), nil
		if !o.Leases.decided {
			err = o.Leases.decide(ctx, s, o.later, o.Cluster.HasTrial())
		}
		return o.Leases.ended, o.Leases.warning, err
	}
	o.Cluster.AfterTrial = func(ctx context.Context) (string, error) { return o.Leases.finish(ctx, s) }
	if o.File.Name != "" {
		session.BoundMemory()
		return o.restoreFile(ctx, s)
	}
	configureLocal(s)
	_, err = o.restoreCluster(ctx, s)
	return err
}

// restoreCluster plans a restore, asks, and executes this machine's part. It reports whether the plan was
// opened, also with an error.
func (o *planning) restoreCluster(ctx context.Context, s *session.Session) (opened bool, err error) {
	leases := o.Leases
	for {
		if opened, err = o.restorePoint(ctx, s); !chooseEarlier(err, &o.At) {
			return opened, err
		}
		o.Leases, o.deletions, o.Cluster.OfSurvivor = leases, DeletionCheck{}, false
	}
}

func (o *planning) restorePoint(ctx context.Context, s *session.Session) (opened bool, err error) {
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
	if o.Recovery != nil {
		if err := o.Recovery.Agreed(ctx); err != nil {
			return false, err
		}
	}
	runner, err := r.Open(ctx, p)
	if err != nil {
		return false, err
	}
	r.KeepConsent(p, strings.Join(s.Retype("to-time", "to-revision", "id", "from-file", "map"), " "))
	nameLocal(s)
	err = o.inviteOthers(s, runner, p)
	if err != nil {
		return true, err
	}
	o.at = r.Located()
	defer o.deletions.Warn(ctx, s) // without a trial, only this part reads the whole database
	return true, o.runPart(ctx, &plans.Plans{Session: s, Store: r.Plans}, runner, p, p.Parties()[0])
}

// inviteOthers says how the other masters join a plan that this one has made.
func (k *Kind) inviteOthers(s *session.Session, runner *plan.Runner, p *plan.Plan) error {
	others := p.Parties()[1:]
	if len(others) == 0 && k.Recovery == nil {
		return nil
	}
	code, err := runner.Code(p.ID)
	if err != nil {
		return err
	}
	if k.Recovery != nil {
		return k.Recovery.Opened(OpenPlan{ID: p.ID, Code: code.Reveal(), Others: others})
	}
	s.Note("leave this running, and type on each of the other masters (%s): %s",
		strings.Join(others, ", "), onAnyMaster(s, forward.command))
	s.Note("it asks for this code: %s", code.Reveal())
	s.Note("to see the code again, type here: %s", hint.F("{steward plan code %s}", p.ID))
	return nil
}

func (o *planning) planRestore(ctx context.Context, s *session.Session) (*planner.Restoration, error) {
	if err := refuseDistribution(s); err != nil {
		return nil, err
	}
	session.BoundMemory()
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
	c := o.Cluster
	c.OneEtcd, c.StoreWarning = s.IsSet(session.Etcd), o.source.CopyWarning
	if c.File == nil || !isLocal(s) {
		c.SharingWarning = plans.SharingWarning(s)
	}
	c.Inspect = func(ctx context.Context, db string, first revision.Revision) {
		o.deletions.Inspect(ctx, db, first)
		o.Leases.inspect(ctx, db)
		if o.later != nil && o.lost == nil && !s.JSON() {
			o.lost = countLoss(ctx, o.later, keys.LossOptions{Rebuilt: db, Patience: LossPatience})
		}
	}
	c.Users = s.ConsentToUsers
	c.TrialEtcd = []string{source.OwnProgram(), source.ServeName}
	c.Point = func(ctx context.Context, r *repo.Repo) (*repo.Repo, point.Point, error) {
		err := o.source.ChooseHistory(ctx, r)
		return o.source.Repo, o.source.Point, err
	}
	r, err := nodeWithKit(s, o.Kit).Plan(ctx, c)
	return r, o.hintDataDir(s, err)
}

// checkPoint looks for signs that the restore point is already after the accident.
func (o *planning) checkPoint(ctx context.Context, s *session.Session, r *planner.Restoration) error {
	if o.Cluster.File == nil {
		o.deletions.locate(r.View(), r.Located())
		o.deletions.preview(ctx, s, r.Located())
	}
	o.source.Warn(ctx, r.Located())
	return o.deletions.consent(ctx, s)
}

// propose shows the plan with what it will lose, and asks. A dry run answers with it instead.
func (o *planning) propose(ctx context.Context, s *session.Session, r *planner.Restoration,
) (*plan.Plan, error) {
	s.Bars.Erase()
	switch {
	case s.JSON():
		o.lost = &Loss{}
	case o.lost == nil: // there was no trial
		o.lost = FindLoss(ctx, s, r.Located(), r.View(), o.At.Without, LossPatience)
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
		plans.PrintPlan(page, p, &o.Kind)
	}
	if s.Flags.DryRun {
		defer plans.NoteUnchecked(s, p, p.Parties()[0])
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
func refuseDistribution(s *session.Session) error {
	m := s.Machine()
	if m.Owner == nil {
		return nil
	}
	point := s.RetypeEach(pointFlags...)
	args := host.ExportArgs(append(point, s.CommonArgs()...))
	return m.RefuseRestore(args)
}

const useDataDir = "if you start etcd yourself, use `steward restore data-dir` instead"

// hintDataDir advises `restore data-dir` on a machine whose etcd a plan cannot stop and start. The advice to
// restore a node kit remains only if the repository may have one.
func (o *planning) hintDataDir(s *session.Session, err error) error {
	empty, ok := errors.AsType[*planner.NoMemberError](err)
	if !ok {
		return err
	}
	if empty.MayHaveKit {
		s.Note(useDataDir)
		return err
	}
	args := slices.Concat(s.Retype(pointFlags...), o.File.Args(), s.Retype("dry-run", "single"))
	if !session.HasIdentity(s) && session.OwnRecipient(session.ExampleIdentity) != "" {
		args = append(args, "--identity", session.ExampleIdentity)
	}
	advice := "if you start etcd yourself, restore its data directory"
	if !session.HasIdentity(s) && !slices.Contains(args, "--identity") {
		advice += " (an encrypted backup also needs --identity FILE)"
	}
	return session.HintWithExample(err, []string{advice}, session.NewDataDirHint(s, args))
}

// choosePlanStore decides where a new restore plan is kept: in the store that its data come from. Each store
// has a lock of its own, so it refuses while a restore is in progress in another one, as far as it can know.
func (o *planning) choosePlanStore(ctx context.Context, s *session.Session) (err error) {
	o.source, err = source.ChooseStore(ctx, s,
		source.Request{Use: source.Restoring, Point: o.At, IsNamed: o.IsNamed})
	if err != nil {
		return adviseOffline(s, "", forward, err)
	}
	unreachable := false
	for _, name := range s.Config.Stores().OtherStores() {
		if name == copies.First && o.source.FirstDown {
			unreachable = true
			continue
		}
		open, err := hasRestore(ctx, session.InStore(s, name), "")
		if unreachable = unreachable || err != nil; open {
			return fail.Refused(fmt.Errorf("a restore is in progress in store %s", name), hint.F(
				"resume it: {steward restore run --store %s}; undo it: {steward restore rollback --store %[1]s}; to ignore that store, pass --store with a URL",
				name))
		}
	}
	if j, _, none := NodeOf(s).Kept(""); unreachable && none == nil {
		if here, _ := hasRestore(ctx, s.Silent(), j.Plan.ID); !here {
			return fail.Refused(
				fmt.Errorf("this master is in the middle of restore %s, whose store is unreachable",
					j.Plan.ID),
				hint.F("on every master, finish it: {steward restore run --offline}; or undo it: {steward restore rollback --offline}").Elsewhere())
		}
	}
	return ctx.Err()
}

// FollowPlan switches to the copy that has the restore in progress. A plan is in one store only, and joining
// it never falls back, so its masters cannot end up in different stores. Without a store, it is local.
func FollowPlan(ctx context.Context, s *session.Session, id string) error {
	if dir := planner.LastLocalStore(s.StateDir()); dir != "" && s.Config.Store == "" {
		s.Config.Store = planner.StoreURL(dir)
		nameLocal(s)
		return nil
	}
	if len(s.Config.Stores().Spares()) == 0 {
		return nil
	}
	names := session.StoreNames(s)
	var wg sync.WaitGroup
	for i, name := range names {
		other := session.InStore(s, name)
		wg.Go(func() {
			if has, _ := hasRestore(ctx, other, id); !has {
				names[i] = "" // the command reports a problem of the first store
			}
		})
	}
	wg.Wait()
	switch names = slices.DeleteFunc(names, func(name string) bool { return name == "" }); {
	case ctx.Err() != nil, len(names) == 0, len(names) == 1 && names[0] == copies.First:
		return ctx.Err()
	case len(names) > 1:
		return fail.Refused(
			fmt.Errorf("restores are in progress in several stores: %s", strings.Join(names, ", ")),
			hint.F("add the --store that was printed where the plan was made; to compare: {steward restore status --store %s}",
				names[1]))
	}
	if err := session.SwitchStore(s, names[0]); err != nil {
		return err
	}
	s.Alert("the restore was planned in COPY %s (%s), which may be older than the first store",
		names[0], s.Config.Store)
	return nil
}

// hasRestore reports whether the store has the plan of an ID, or without one, a restore that some master has
// yet to finish.
func hasRestore(ctx context.Context, s *session.Session, id string) (bool, error) {
	r, err := session.ReachRepository(ctx, s)
	if err != nil {
		return false, err
	}
	stored := planstore.Open(r, s.StateDir(), s.Note)
	if id != "" {
		_, err := stored.Status(ctx, id)
		return err == nil, err
	}
	current, err := stored.Current(ctx)
	return current.Open && current.Status.Kind == cluster.Kind, err
}

// adoptAfterCopy is what a cluster needs that was restored from a copy: only that store has the record of it.
// It is for the first store, and so must not get the --store of this run.
var adoptAfterCopy = hint.F("{steward backup create --adopt}").Elsewhere()
