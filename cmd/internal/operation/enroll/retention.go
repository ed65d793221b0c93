package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// retentionResult says whether old backups are removed.
type retentionResult struct {
	Policy string `json:"policy"`
	// Problem is why they are not, and Command what changes that.
	Problem string    `json:"problem,omitempty"`
	Command hint.Text `json:"command,omitzero"`

	where     string // to run Command, if not here
	elsewhere bool   // this machine cannot or must not prune
}

// joinRetention takes the first master's retention, for each of its etcds.
func (u *setupRun) joinRetention(ctx context.Context) error {
	if !u.options.Join {
		return nil
	}
	a := &u.answers
	a.Retention = map[string]setup.Retention{}
	err := u.joinRetentionOf(ctx, a.Cluster, &u.before.Clusters[0])
	for _, s := range a.Secondaries {
		own, _ := u.before.Cluster(s.Cluster)
		err = errors.Join(err, u.joinRetentionOf(ctx, s.Cluster, own))
	}
	return err
}

// joinRetentionOf does so for one cluster. own is nil if that is not configured yet.
func (u *setupRun) joinRetentionOf(ctx context.Context, name string, own *config.Cluster) error {
	r, err := u.openCluster(ctx, name)
	if err != nil {
		return err
	}
	first, err := pruning.FirstPolicy(ctx, r, u.enrollment.Roster.Hosts)
	if err != nil {
		return fmt.Errorf("read the retention of cluster %s: %w", name, err)
	}
	if first == nil {
		u.Warn("the retention of cluster %s is unknown: if the other masters have set one, copy it to %s",
			name, config.DefaultPath)
		return nil
	}
	isNew := own == nil || u.before.Store == ""
	if own == nil {
		defaults, err := config.ResolveText(config.DefaultPath, nil)
		if err != nil {
			return err
		}
		own = &defaults.Clusters[0]
	}
	offered := setup.Retention{Policy: first.Policy(), Timezone: first.Timezone}
	joined := setup.JoinRetention(own, offered, isNew, u.answers.Janitor)
	if joined != setup.RetentionOf(own) {
		u.answers.Retention[name] = joined
		u.Note("retention of cluster %s, from %s: %s (%s)", name, first.Host, joined.Policy, joined.Timezone)
	}
	if joined != offered {
		u.Warn("%s has another retention for cluster %s than this machine: %s", first.Host, name, first)
	}
	return nil
}

// checkRetention tests whether the daemon can prune. It returns no error, which would lose a new join code.
func checkRetention(ctx context.Context, cfg *config.Config, r *repo.Repo) retentionResult {
	cl, now := &cfg.Clusters[0], time.Now()
	out := retentionResult{Policy: cl.Policy().String()}
	if out.elsewhere = pruning.Allowed(ctx, r) != nil; out.elsewhere {
		pruning.NoteDenied(ctx, r, now)
	} else if err := pruning.CheckHost(ctx, r, cl, session.Hostname()); errors.Is(err, pruning.ErrOtherHost) {
		if out.elsewhere = cl.Prune.Host != ""; !out.elsewhere {
			out.Problem, out.Command = err.Error(), fail.AdviceOf(err)
		}
		return out
	}
	var lapse *pruning.Lapse
	catalog, err := repo.BackupCatalog(ctx, r)
	if err == nil {
		lapse, err = pruning.Check(ctx, r, catalog, cfg, cl, now)
	}
	switch {
	case err != nil:
		out.Problem, out.Command = err.Error(), hint.F("{steward health}")
	case lapse != nil && out.elsewhere:
		out.Problem = lapse.Why
		out.where, out.Command = pruning.Elsewhere(r, cfg)
	case lapse != nil && lapse.Backups+lapse.Segments > 0:
		out.Problem, out.Command = lapse.Why, lapse.Next
	}
	return out
}

func (r retentionResult) print(p *term.Page) {
	p.Line("")
	switch {
	case r.Problem == "" && r.elsewhere:
		p.Line("Retention: applied by another machine")
	case r.Problem == "":
		p.Line("Retention: %s", r.Policy)
	case r.where == "":
		p.Line("Old backups are not removed yet: %s.", r.Problem)
		p.Line("  %s", r.Command)
	default:
		p.Line("Old backups are not removed yet: %s.", r.Problem)
		p.Line("Run this %s (docs/backup/backups.md):", r.where)
		p.Line("  %s", r.Command)
	}
}

// pinsJanitor reports whether this is `setup --pin`, with no other change, on a machine that is a janitor.
func (u *setupRun) pinsJanitor() bool {
	if o := u.options; !o.Pin || u.Line.Overriding() != nil || o.NewIdentity != "" || o.CAKeys != nil || o.Heal != nil {
		return false
	}
	cfg, err := daemonConfig()
	return err == nil && cfg.Clusters[0].IsJanitor()
}

// setUpJanitor makes this machine verify and prune for masters whose keys cannot. It joins the roster: so it
// knows the masters' keys, and they believe its verifications.
func (u *setupRun) setUpJanitor(ctx context.Context) error {
	for _, step := range []func(context.Context) error{
		u.shareProxy, u.readConfig, u.chooseJanitor, u.reachStore, u.enrollJanitor, u.joinRetention,
		u.planJanitor,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if u.result.DryRun {
		return u.Answer(u.result, u.result.printDryRun)
	}
	for _, step := range []func(context.Context) error{u.testJanitorKeys, u.installJanitor, u.proveJanitor} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return u.Answer(u.result, func(p *term.Page) {
		state := "unchanged"
		if u.result.Changed {
			state = "changed"
		}
		p.Line("%s: this machine verifies and prunes cluster %s in %s", state, u.result.Cluster, u.Config.Store)
		u.result.Retention.print(p)
	})
}

func (u *setupRun) chooseJanitor(context.Context) error {
	if u.before.Store != "" && !u.before.Clusters[0].Schedules().Snapshot.IsNever() {
		return fail.Refused(errors.New(config.DefaultPath+" schedules backups, which a janitor would stop"),
			"run this on a machine that is no master")
	}
	cl, err := u.Cluster()
	if err != nil {
		return err
	}
	u.answers.Cluster, u.answers.Janitor = cl.Name, true
	for _, etcd := range u.options.Secondaries {
		u.answers.Secondaries = append(u.answers.Secondaries,
			setup.Secondary{Cluster: config.SecondaryName(cl.Name, etcd), Etcd: etcd})
	}
	return nil
}

// enrollJanitor needs no code only to pin keys. A janitor never replaces the roster.
func (u *setupRun) enrollJanitor(ctx context.Context) (err error) {
	if u.options.Join {
		err = u.agreeOnRoster(ctx)
	} else {
		err = u.enrollment.Stay(ctx, u.repo)
	}
	if err == nil && u.options.Pin {
		u.answers.Hosts = u.enrollment.PinsOfOthers()
		u.warnOfPins()
	}
	return err
}

func (u *setupRun) planJanitor(context.Context) error {
	current, err := u.machine.Config()
	if err != nil {
		return err
	}
	files, err := setup.Files(u.answers, current)
	if err != nil {
		return err
	}
	if u.result.Files, err = u.machine.Compare(files); err != nil {
		return err
	}
	u.result.Changed = len(u.result.Files) > 0 || u.enrollment.ChangesRoster() ||
		u.service != setup.Service{Enabled: true, Active: true}
	if !u.result.Changed {
		return nil
	}
	kept := cmp.Or(u.answers.Retention[u.answers.Cluster].Policy, u.Config.Clusters[0].Policy())
	return u.previewChanges("enable stewardd, which removes all backups but: " + kept.String())
}

const janitorKeys = "pass keys with the janitor and restore roles (docs/reference/security.md): --s3-keys-file FILE"

func (u *setupRun) testJanitorKeys(ctx context.Context) error {
	if err := pruning.Allowed(ctx, u.repo); err != nil {
		return fail.Hint(err, janitorKeys)
	}
	return u.testReading(ctx)
}

func (u *setupRun) installJanitor(ctx context.Context) error {
	if !u.result.Changed {
		return nil
	}
	if err := u.Confirm(ctx, "Proceed?"); err != nil {
		return err
	}
	if err := setup.MarkPending(ctx, u.before.Trust.RosterKey); err != nil {
		return err
	}
	if err := setup.StopWatcher(ctx); err != nil {
		return err
	}
	return u.machine.Apply(u.result.Files)
}

// proveJanitor prunes once, which reads the kept backups back and ends the masters' warning. The daemon
// starts afterwards, so that the two do not compete for the lease.
func (u *setupRun) proveJanitor(ctx context.Context) (err error) {
	if u.Config, err = daemonConfig(); err != nil {
		return err
	}
	r, err := u.IntactRepository(ctx)
	if err != nil {
		return err
	}
	cl := &u.Config.Clusters[0]
	u.result.Store, u.result.Cluster = u.Config.Store, cl.Name
	u.result.Retention.Policy = cl.Policy().String()
	if !u.result.Changed {
		return nil
	}
	if _, err := u.enrollment.Publish(ctx, r); err != nil {
		return err
	}
	scratch, err := session.UserSpoolDir()
	if err != nil {
		return err
	}
	if _, err := pruning.Scheduled(ctx, cl, u.Config.Encryption.None, verify.Options{
		Repo: r, Host: session.Hostname(), Scratch: scratch, Progress: u.Bars.Update,
	}); fail.ExitCode(err) == fail.Unsafe { // a large first prune needs a person
		u.result.Retention.Problem, u.result.Retention.Command = err.Error(), fail.AdviceOf(err)
	} else if err != nil {
		return err
	}
	if err := setup.StartDaemon(ctx); err != nil {
		return err
	}
	return setup.ClearPending()
}
