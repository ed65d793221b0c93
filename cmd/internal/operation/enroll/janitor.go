package enroll

import (
	"cmp"
	"context"
	"errors"

	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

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
