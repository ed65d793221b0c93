package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/envelope"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/act"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/handover"
	"etcd-steward/restore/move"
)

func restorePlanCommand() *cli.Command {
	return &cli.Command{
		Name:  "plan",
		Usage: "restore the whole cluster: make a plan, and execute this master's part",
		Description: `Type it on one master, and ` + "`steward restore run`" + ` on each of the others, with the code that this command prints. Nothing is stopped before all
masters have rebuilt the same data. Then each of them stops its control plane and etcd, renames the old data and puts the new ones in place; etcd,
API servers, controller managers and schedulers start in this order, and the new cluster gets its first backup. Until the API servers start,
` + "`steward restore rollback`" + ` brings the old state back.
By default it restores the newest reachable revision; after a break in history, it asks which one. The age identity is needed here only. An empty master first gets its node kit.
On a Kubernetes master, it ends with the checks of ` + "`steward kube verify`" + `, and exits with 3 if they do not pass within --wait.

   steward restore plan
   steward restore plan --to-time "10 minutes ago"`,
		Flags: slices.Concat(command.PointFlags(), restorePlanFlags(), reconcileFlags()),
		Action: command.Restoring(func(ctx context.Context, s *command.Session) error {
			return restoreCluster(ctx, s, s.Bool("single"))
		}),
	}
}

func restorePlanFlags() []cli.Flag {
	return []cli.Flag{
		command.TextFlag("initial-cluster",
			"`LIST` of all members: m1=https://10.0.0.1:2380,m2=... (default: those of the backup)",
			"members"),
		command.BoolFlag("single", "make a cluster of this machine's member alone"),
		mapFlag(" (default: as passed to restore kit)"),
		caKeyFlag(),
		command.BoolFlag("clone", "make a copy on other addresses while the original cluster continues"),
		command.ListFlag("gone",
			"`MEMBERS` that are left out, and whose etcd is lost or disabled for good, so that it cannot return"),
		command.BoolFlag("then-grow", "afterwards, add the members that are left out again, as learners"),
		command.ListFlag("skip-check", "do without the `CHECK`: trial (rebuild and boot), clock, or secrets"),
		command.TextFlag("server-version",
			"`MINOR` version of the etcd that will run, if older than the backed-up one (3.5)"),
		command.BoolFlag("dry-run", "print the plan and change nothing"), command.SpoolFlag(), command.StateFlag(),
	}
}

// restoration is a restore of a whole cluster that is being planned on this machine.
type restoration struct {
	*plans
	site    *act.Site
	keys    *envelope.FileKeys // of the objects that the plan needs
	point   *restore.Plan
	ids     []age.Identity
	basis   cluster.Basis
	moved   []manifest.ClusterMember // the members at the addresses of siteMap
	siteMap *move.Map
	present presentCluster

	secondaryObjects []string // that the restores of further etcds and of node kits read
	warnings         []string
}

// warn adds a warning to the plan.
func (r *restoration) warn(format string, a ...any) {
	r.warnings = append(r.warnings, fmt.Sprintf(format, a...))
}

// restoreCluster plans a restore, asks, and executes this machine's part.
func restoreCluster(ctx context.Context, s *command.Session, single bool) error {
	if err := refuseDistribution(s); err != nil {
		return err
	}
	command.BoundMemory()
	if err := checkPlanFlags(s); err != nil {
		return err
	}
	if s.Config.Store == "" && !command.HasMember(host.Detect("/")) {
		s.Note(useDataDir)
	}
	if err := choosePlanStore(ctx, s); err != nil {
		return err
	}
	r, err := planRestore(ctx, s, single)
	if err != nil {
		return err
	}
	// Not with r.keys: the other masters do not need the keys of these segments.
	lost, view := &loss{}, backup.ViewOptions{Repo: r.site.Repo, Identities: r.ids}
	if !s.JSON() {
		lost = findLoss(ctx, s, r.point.Located(), view, lossPatience)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	draft, err := cluster.Draft(r.basis, cluster.Origin{
		Host: command.Hostname(), Made: time.Now(), Warnings: r.warnings,
		Title: fmt.Sprintf("restore the cluster to revision %d", r.point.Revision),
	})
	if err != nil {
		return err
	}
	p, err := plan.New(draft)
	if err != nil {
		return err
	}
	show := func(page *term.Page) {
		restore.PrintCluster(r.point, page)
		printTrial(page, r.basis)
		lost.printLoss(page)
		page.Line("")
		planPage(page, p)
	}
	if s.Bool("dry-run") {
		defer command.WarnOfDrop(ctx, s.Call, r.point.Located(), view)
		return s.Answer(p, show)
	}
	if err := s.Preview(show); err != nil {
		return err
	}
	command.WarnOfDrop(ctx, s.Call, r.point.Located(), view)
	if err := s.Confirm(ctx, "Restore the cluster?"); err != nil {
		return err
	}
	return r.execute(ctx, p)
}

// planRestore resolves the restore point, checks this machine, and decides what all machines have in common.
func planRestore(ctx context.Context, s *command.Session, single bool) (*restoration, error) {
	all, err := openPlans(ctx, s)
	if err != nil {
		return nil, err
	}
	if err := refuseOpenPlan(ctx, all); err != nil {
		return nil, err
	}
	if err := restoreOwnKit(ctx, s); err != nil {
		return nil, err
	}
	r := &restoration{plans: all}
	if r.site, err = restoreSite(ctx, s); err != nil {
		return nil, err
	}
	m := r.site.Machine
	if err := checkConfigured(s, m, s.FlagOrEnv("map", "")); err != nil {
		return nil, hintDataDir(ctx, s, r.site.Repo, m, err)
	}
	if err := checkFence(m, r.site.Etcd); err != nil {
		return nil, err
	}
	ids, err := s.IdentitiesOrAsk(ctx)
	if err != nil {
		return nil, err
	}
	s.TypedIdentities, r.ids, r.keys = ids, ids, envelope.CollectFileKeys(ids)
	r.site.Identities = func(context.Context, *plan.Plan) ([]age.Identity, error) {
		return []age.Identity{r.keys}, nil
	}
	at, err := command.DecidedPoint(ctx, s, r.site.Repo)
	if err != nil {
		return nil, err
	}
	o := restore.Options{
		Repo: r.site.Repo, Point: at, Single: single, InitialCluster: s.String("initial-cluster"),
		ServerVersion: s.String("server-version"), Etcd: restore.EtcdHere(m, r.site.Etcd, ""),
		InitialClusterToken: restore.NewToken(),
	}
	if len(ids) > 0 {
		o.Identities = []age.Identity{r.keys}
	}
	r.present = surveyPresent(ctx, r.site.Access, o.Etcd)
	o.Served = r.present.revision
	r.useMap(&o)
	for err = r.prepare(ctx, o); err != nil; err = r.prepare(ctx, o) {
		if err := r.askTrust(ctx, err); err != nil {
			return nil, err
		}
	}
	if older, err := r.olderEtcd(ctx); err != nil {
		return nil, err
	} else if older != "" && o.ServerVersion == "" {
		o.ServerVersion = older
		if err := r.prepare(ctx, o); err != nil {
			return nil, err
		}
	}
	return r, r.completeBasis(ctx, o)
}

// completeBasis decides the rest once the restore point is known. Questions come before the trial, which is
// slow.
func (r *restoration) completeBasis(ctx context.Context, o restore.Options) error {
	r.basis.Recipients = encryptAsBefore(r.Session, r.point.Located().Snapshot.Object.Recipients)
	if r.FellBack != "" {
		r.warn("%s", r.FellBack)
	}
	if err := r.checkOld(ctx); err != nil {
		return err
	}
	if err := r.planSecondaries(ctx, o); err != nil {
		return err
	}
	if err := r.offerKits(ctx); err != nil {
		return err
	}
	if err := r.planGrowth(); err != nil {
		return err
	}
	return r.rehearse(ctx)
}

// encryptAsBefore lets the new cluster's first backup have the recipients of the restored one, if none are
// configured here: that must not stop a restore. It returns them if they are used.
func encryptAsBefore(s *command.Session, before []string) []string {
	if _, err := s.Config.Recipients(); err == nil || len(before) == 0 {
		return nil
	}
	s.Note("no recipients are configured here: new backups are encrypted like the restored one")
	s.Config.Encryption.Recipients = before
	return before
}

// prepare plans the restore of this machine's member into a directory beside the present one. What the other
// machines do follows from that.
func (r *restoration) prepare(ctx context.Context, o restore.Options) (err error) {
	if r.point, err = prepareBeside(ctx, o); err != nil {
		return err
	}
	r.basis = cluster.NewBasis(r.point, o)
	return ctx.Err()
}

// prepareBeside plans a restore into directories beside those of o.Etcd, and opens the objects that it reads.
func prepareBeside(ctx context.Context, o restore.Options) (p *restore.Plan, err error) {
	if o.Etcd == nil {
		return nil, fail.New(fail.Usage, fmt.Errorf("this machine's etcd cannot be restored in place"),
			"steward config show")
	}
	suffix := disk.AsideSuffix(time.Now())
	if o.DataDir, err = disk.SuccessorPath(o.Etcd.DataDir, suffix); err != nil {
		return nil, err
	}
	if o.Etcd.WALDir != "" {
		if o.WALDir, err = disk.SuccessorPath(o.Etcd.WALDir, suffix); err != nil {
			return nil, err
		}
	}
	if p, err = restore.Prepare(ctx, o); err != nil {
		return nil, err
	}
	return p, p.Located().OpenAll(ctx)
}

// execute opens the plan, prints what to type on the other machines, and executes this machine's part.
func (r *restoration) execute(ctx context.Context, p *plan.Plan) error {
	runner, err := r.store.Runner(ctx, p, r.site.Actions())
	if err != nil {
		return err
	}
	keys := handover.Machine{Runner: runner, Plan: p}
	r.site.Keys = keys
	if err := r.offerKeys(ctx, keys); err != nil { // also to resume on this machine
		return err
	}
	if err := runner.Open(ctx, p); err != nil {
		return err
	}
	r.Opened = true
	if others := p.Parties()[1:]; len(others) > 0 {
		code, err := runner.Code(p.ID)
		if err != nil {
			return err
		}
		r.Note("leave this running, and type on each of the other masters (%s): %s",
			strings.Join(others, ", "), restoreCommand(r.Call, "run"))
		r.Note("it asks for this code: %s", code.Reveal())
		r.Note("to see the code again, type here: cat %s", filepath.Join(runner.Dir, p.ID, "code"))
	}
	return r.runRestore(ctx, runner, p, p.Parties()[0])
}

// restoreSite returns this machine as a part of a cluster that is restored.
func restoreSite(ctx context.Context, s *command.Session) (*act.Site, error) {
	site, err := offlineSite(s)
	if err == nil {
		site.Repo, err = s.Repository(ctx)
	}
	if err == nil {
		s.Restored = site.Repo.Cluster()
	}
	return site, err
}

// offlineSite is restoreSite without a repository.
func offlineSite(s *command.Session) (*act.Site, error) {
	access, err := s.Access()
	if err != nil && !isKitUnfinished(s) { // the rest of the kit has what is missing
		return nil, err
	}
	m := host.Detect("/")
	site := &act.Site{
		Machine: m, Control: setup.NewControl(m), Etcd: s.String("etcd"), Access: access,
		Backup: s.BackupNow, Progress: s.Bars.Update,
	}
	site.Secondary = secondarySites(s, site)
	return site, nil
}
