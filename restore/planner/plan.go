package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/planstore"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/install"
)

// Options say what cluster a restore makes. New addresses are in [KitOptions.Map].
type Options struct {
	// Point chooses the restore point. It may ask, so it is called once this machine has passed its checks.
	// The repository that it returns carries the listing from which it has chosen.
	Point func(context.Context, *repo.Repo) (*repo.Repo, point.Point, error)
	// File is set if the restore point was imported for this restore.
	File *File
	// OfSurvivor is set if the restore point is the survivor's snapshot, which this command has just stored.
	OfSurvivor bool
	// Users decides about older users, for each etcd.
	Users point.UsersConsent
	// InitialCluster, or Single, replaces the members of the backup.
	InitialCluster string
	Single         bool
	// Gone are members that are left out and cannot return. ThenGrow adds all that are left out afterwards.
	Gone     []string
	ThenGrow bool
	// Removed are members that the caller removes from the working cluster before the plan begins.
	Removed []string
	// Clone makes a copy while the original continues.
	Clone bool
	// OneEtcd leaves the further etcds of this machine unchanged.
	OneEtcd       bool
	ServerVersion string
	SkipChecks    []string
	// TrialEtcd is the command of the trial's etcd, for a machine that has no such program.
	TrialEtcd []string
	// Inspect reads the database of the trial, and of this machine's part.
	Inspect restore.Inspector
	// EndLeases, if set, chooses the leases that end with the restore. It may ask, and may return a warning.
	EndLeases func(context.Context, *Restoration) (datadir.Leases, string, error)
	// AfterTrial, if set, returns the warning of a check that has waited for the trial's database, or "".
	AfterTrial func(context.Context) (string, error)
	// StoreWarning says that a copy stands in for the first store.
	StoreWarning string
	// SharingWarning is for a plan of several machines, whose store may be a local directory.
	SharingWarning string
}

// A Restoration is a restore of a whole cluster that is being planned on this machine.
type Restoration struct {
	*Node
	// Plans is where the plan will be kept.
	Plans *planstore.Store

	options Options
	site    *cluster.Site
	keys    *envelope.FileKeys // of the objects that the plan needs
	point   *restore.Plan
	listed  *repo.Repo // with the listing from which point was chosen
	chosen  point.Point
	ids     []age.Identity
	basis   cluster.Basis
	moved   []object.ClusterMember // the members at the addresses of siteMap
	siteMap *install.AddressMap
	present presentCluster
	// pointFacts are set once the trial has read them.
	pointFacts

	secondaryObjects []string // that the restores of further etcds and of node kits read
	warnings         []string
	drills           []string // what the last drills have shown
}

// Plan checks this machine, resolves the restore point, and decides what all masters have in common. It stops
// nothing. Cheap refusals come before questions, and questions before the trial, which is slow.
func (n *Node) Plan(ctx context.Context, options Options) (*Restoration, error) {
	r, err := n.planOnce(ctx, options)
	if !errors.Is(err, errKitRestored) {
		return r, err
	}
	listed, at := r.listed, r.chosen // a person has chosen them already
	options.Point = func(context.Context, *repo.Repo) (*repo.Repo, point.Point, error) {
		return listed, at, nil
	}
	return n.planOnce(ctx, options)
}

func (n *Node) planOnce(ctx context.Context, options Options) (*Restoration, error) {
	r := &Restoration{Node: n, options: options}
	if err := r.checkMachine(ctx); err != nil {
		return nil, err
	}
	r.site.Inspect = n.readingAuthorities(options.Inspect, func(found pointFacts) { r.pointFacts = found })
	o, err := r.choosePoint(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.planOwnMember(ctx, &o); err != nil {
		return nil, err
	}
	if len(r.basis.Members) > 1 || options.ThenGrow {
		if err := r.Plans.CheckLock(ctx); err != nil {
			return nil, fail.Hint(err, "restore each master by hand: docs/restore/cluster.md#by-hand")
		}
	}
	r.basis.Recipients = r.EncryptAsBefore(r.Located().Snapshot.Object.Recipients)
	if options.StoreWarning != "" {
		r.warn("%s", options.StoreWarning)
	}
	if options.SharingWarning != "" && len(r.basis.Members) > 1 {
		r.warn("%s", options.SharingWarning)
	}
	if err := r.checkOld(ctx); err != nil {
		return nil, err
	}
	if err := r.planSecondaries(ctx, o); err != nil {
		return nil, err
	}
	if err := r.checkOutsiders(ctx); err != nil {
		return nil, err
	}
	if err := r.offerKits(ctx); err != nil {
		return nil, err
	}
	if err := r.planGrowth(); err != nil {
		return nil, err
	}
	err = r.chooseLeases(ctx)
	if err != nil {
		return nil, err
	}
	err = r.rehearse(ctx)
	err = cmp.Or(err, r.warnAfterTrial(ctx)) // a refusal of the trial must not hide a warning
	r.warnOfLosses()                         // the gravest warnings are next to the question

	if err == nil || errors.Is(err, cluster.ErrUndecryptable) { // the kit may have that key too
		err = cmp.Or(r.compareKeys(ctx), err)
	}
	return r, err
}

// checkMachine wants no open plan, and an etcd that a plan can stop and start. An empty master gets one.
func (r *Restoration) checkMachine(ctx context.Context) (err error) {
	if err := r.RefuseRecipients(); err != nil {
		return err // the restore ends with a backup
	}
	if r.Plans, err = r.openPlans(ctx); err != nil {
		return err
	}
	if err := r.RefuseOpenPlan(ctx, r.Plans); err != nil {
		return err
	}
	if err := r.refuseOpenLocal(ctx); err != nil {
		return err
	}
	if err := r.restoreOwnKit(ctx, r.options.Clone); err != nil {
		return err
	}
	if r.site, err = r.restoreSite(ctx); err != nil {
		return err
	}
	if err := r.CheckConfigured(r.site.Machine, r.Kit.mapEntries()); err != nil {
		return r.explainUnconfigured(ctx, err)
	}
	if err := r.preferKit(ctx); err != nil {
		return err
	}
	return CheckFence(r.site.Machine, r.site.Etcd)
}

// choosePoint asks for the identity and the restore point, and returns how this machine's member is restored.
func (r *Restoration) choosePoint(ctx context.Context) (o restore.Options, err error) {
	if r.ids, err = r.IdentitiesOrAsk(ctx); err != nil {
		return o, err
	}
	r.KeepIdentities(r.ids)
	r.keys = envelope.CollectFileKeys(r.ids)
	r.site.Identities = func(context.Context, *plan.Plan) ([]age.Identity, error) {
		return []age.Identity{r.keys}, nil
	}
	listed, at, err := r.options.Point(ctx, r.site.Repo)
	if err != nil {
		return o, err
	}
	o = restore.Options{
		Repo: listed, Point: at, Single: r.options.Single, InitialCluster: r.options.InitialCluster,
		ServerVersion: r.options.ServerVersion, Etcd: restore.EtcdHere(r.site.Machine, r.site.Etcd, ""),
		InitialClusterToken: restore.NewToken(), Users: r.options.Users,
	}
	o.History.Quota = r.site.Machine.Quota(r.site.Etcd)
	if len(r.ids) > 0 {
		o.Identities = []age.Identity{r.keys}
	}
	r.present = surveyPresent(ctx, r.site.Access, o.Etcd)
	o.Served = r.present.revision
	if f := r.options.File; f != nil {
		o.Served = max(o.Served, f.Served)
	}
	r.useMap(&o)
	return o, nil
}

// planOwnMember prepares again for each signer that a person accepts, if the cluster has grown since the
// backup, and if this machine's etcd is older.
func (r *Restoration) planOwnMember(ctx context.Context, o *restore.Options) error {
	for err := r.prepare(ctx, *o); err != nil; err = r.prepare(ctx, *o) {
		if err := r.askTrust(ctx, err); err != nil {
			return err
		}
		if o.Repo, o.Point, err = r.options.Point(ctx, r.site.Repo); err != nil {
			return err
		}
	}
	if members := r.grownCluster(); members != "" {
		o.InitialCluster = members
		if err := r.prepare(ctx, *o); err != nil {
			return err
		}
	}
	older, err := r.olderEtcd(ctx)
	if err != nil || older == "" || o.ServerVersion != "" {
		return err
	}
	o.ServerVersion = older
	return r.prepare(ctx, *o)
}

// prepare plans the restore of this machine's member into a directory beside the present one. What the other
// machines do follows from that.
func (r *Restoration) prepare(ctx context.Context, o restore.Options) (err error) {
	if r.point, err = prepareBeside(ctx, o); err != nil {
		return err
	}
	r.basis, r.listed, r.chosen = cluster.NewBasis(r.point, o), o.Repo, o.Point
	return ctx.Err()
}

// prepareBeside plans a restore into directories beside those of o.Etcd, and opens the objects that it reads.
func prepareBeside(ctx context.Context, o restore.Options) (p *restore.Plan, err error) {
	if o.Etcd == nil {
		return nil, fail.New(fail.Usage, fmt.Errorf("this machine's etcd cannot be restored in place"),
			hint.F("{steward config show}"))
	}
	suffix := disk.AsideSuffix(time.Now())
	if o.DataDir, err = disk.SuccessorPath(o.Etcd.DataDir, suffix); err != nil {
		return nil, err
	}
	nested := disk.Below(o.Etcd.DataDir, o.Etcd.WALDir)
	if nested != "" {
		o.WALDir = filepath.Join(o.DataDir, nested)
	} else if o.Etcd.WALDir != "" {
		if o.WALDir, err = disk.SuccessorPath(o.Etcd.WALDir, suffix); err != nil {
			return nil, err
		}
	}
	if p, err = restore.Prepare(ctx, o); err != nil {
		return nil, err
	}
	return p, p.Located().OpenAll(ctx)
}

// planGrowth notes the members that --then-grow adds after the restore.
func (r *Restoration) planGrowth() error {
	if !r.options.ThenGrow {
		return nil
	}
	if r.basis.Moved {
		return r.Usage("--then-grow adds members at their old addresses: it cannot be combined with a map")
	}
	if r.basis.Grow = LeftOut(r.basis); len(r.basis.Grow) == 0 {
		return r.Usage("--then-grow needs members that the plan leaves out: pass --single or --members")
	}
	for _, s := range r.basis.Secondaries {
		r.warn("--then-grow adds no members to %s: use steward member add --etcd %[1]s", s.Etcd)
	}
	return nil
}

// chooseLeases comes before the trial, whose data all masters must match.
func (r *Restoration) chooseLeases(ctx context.Context) (err error) {
	if r.options.EndLeases == nil {
		return nil
	}
	var warning string
	if r.basis.EndLeases, warning, err = r.options.EndLeases(ctx, r); warning != "" {
		r.warn("%s", warning)
	}
	return err
}

func (r *Restoration) warnAfterTrial(ctx context.Context) error {
	if r.options.AfterTrial == nil {
		return nil
	}
	warning, err := r.options.AfterTrial(ctx)
	if warning != "" {
		r.warn("%s", warning)
	}
	return err
}

// warn adds a warning to the plan.
func (r *Restoration) warn(format string, a ...any) {
	r.warnings = append(r.warnings, fmt.Sprintf(format, a...))
}

// Located returns the restore point.
func (r *Restoration) Located() *point.Located { return r.point.Located() }

// View returns how to read further objects. Their keys are not shared with the other masters.
func (r *Restoration) View() backup.ViewOptions {
	return backup.ViewOptions{Repo: r.listed, Identities: r.ids}
}

// Draft returns the steps of all masters.
func (r *Restoration) Draft() (*plan.Plan, error) {
	warnings := r.warnings
	if gap := r.point.Gap(); gap != "" { // the other masters see only the plan
		warnings = append([]string{gap}, warnings...)
	}
	title := fmt.Sprintf("restore the cluster to revision %d", r.point.Revision)
	if at := r.Located(); !at.AsOf.IsZero() {
		title += fmt.Sprintf(", as of %s, %s before this plan", term.Time(at.AsOf), term.Age(time.Since(at.AsOf)))
	}
	draft, err := cluster.Draft(r.basis, cluster.Origin{
		Host: r.Hostname, Made: time.Now(), Warnings: warnings, Title: title,
	})
	if err != nil {
		return nil, err
	}
	return plan.New(draft)
}

// Open stores the draft, and returns the runner of this machine's part.
func (r *Restoration) Open(ctx context.Context, p *plan.Plan) (*plan.Runner, error) {
	runner, err := r.Plans.Runner(ctx, p, r.site.Actions())
	if err != nil {
		return nil, err
	}
	keys := cluster.HandoverMachine{Runner: runner, Plan: p}
	r.site.Keys = keys
	if err := r.offerKeys(ctx, keys); err != nil { // also to resume on this machine
		return nil, err
	}
	return runner, planstore.Publish(ctx, runner, p)
}
