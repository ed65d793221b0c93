package setupcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/roster"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/provision"
	"etcd-steward/cmd/internal/status"
	"etcd-steward/cmd/steward/internal/backupcmd"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/screen"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// thisMaster is the [provision.Master] that setup runs on.
type thisMaster struct {
	*command.Session
	repo *repo.Repo
}

func (m thisMaster) Daemon(ctx context.Context) *status.Cluster {
	return status.Ask(ctx, m.Config.Listen).Cluster(m.Config.Clusters[0].Name)
}

func (m thisMaster) NewestBackup(ctx context.Context) (*manifest.Manifest, error) {
	return command.NewestManifest(ctx, m.repo)
}

func (m thisMaster) TakeBackup(ctx context.Context) (*manifest.Manifest, error) {
	return backupcmd.Create(ctx, m.Session)
}

func (m thisMaster) AddKit(ctx context.Context) { backupcmd.AddKit(ctx, m.Session, m.repo) }

func (m thisMaster) StoreKit(ctx context.Context) error {
	return backupcmd.StoreKit(ctx, m.Session, m.repo, &m.Config.Clusters[0])
}

// proveBackups runs the proof, and completes the result. From here on only the written files count.
func (u *setupRun) proveBackups(ctx context.Context) (err error) {
	out := &u.result
	out.Join = u.joinCommand().String()
	if u.Config, err = daemonConfig(); err != nil {
		return err
	}
	r, err := u.IntactRepository(ctx)
	if err != nil {
		return err
	}
	m, code, err := provision.Proof{
		Master: thisMaster{u.Session, r}, Config: u.Config, Repo: r, Enrollment: &u.enrollment,
		Changed: out.Changed, Began: u.machine.Now,
	}.Run(ctx)
	if err != nil {
		return err
	}
	out.Code, out.Recipients = code, u.enrollment.Roster.Settings.Recipients
	out.Masters, _ = roster.Hosts(ctx, r.Documents()) // an error must not lose the new code
	_, _ = r.Signers().Apply(ctx)                     // a new roster says whose reports count
	out.hosts = provision.SortHosts(ctx, r, out.Masters)
	out.Store, out.Cluster = u.Config.Store, r.Cluster()
	out.Backup, out.Revision = m.ID, m.Database.Revision
	out.Identity, out.Pinned = identityLeft(u.options.newIdentity, out.Recipients), r.Trust().Decided()
	out.Retention = checkRetention(ctx, u.Config, r)
	u.unprotected = u.checkHistory(ctx, r)
	u.proveSecondaries(ctx)
	if out.Card, err = recoveryCard(ctx, u.Session, r); err != nil {
		u.Note("warning: no recovery card: %v", err)
	}
	return provision.Finish()
}

// printProtection says what is protected now, and what is left for a person to do.
func (u *setupRun) printProtection(p *term.Page) {
	r, cl := u.result, &u.Config.Clusters[0]
	switch {
	case u.unprotected != nil:
		p.Line("NOT PROVEN: a restore from %s may not use this etcd's backups", r.Store)
	case r.Changed:
		p.Line("changed: cluster %s is backed up to %s", r.Cluster, r.Store)
	default:
		p.Line("unchanged: cluster %s is backed up to %s", r.Cluster, r.Store)
	}
	readers, changes := strings.Join(r.Recipients, ", "), "not recorded"
	if readers == "" {
		readers = "everybody with access to the store (not encrypted)"
	}
	if cl.Records() {
		changes = fmt.Sprintf("stored within %v; any moment of the last %v can be restored", cl.Changes.Flush,
			cl.Retention.AnyMoment)
	}
	p.Fields(slices.Concat([]string{
		"Backup", fmt.Sprintf("%s, revision %d, proven", r.Backup, r.Revision),
		"Snapshots", cl.Snapshot.Schedule + " (" + cl.Snapshot.Timezone + ")",
		"Changes", changes, "Readable by", readers,
	}, pinFields("Masters", r.hosts.Masters), pinFields("Janitor", r.hosts.Janitors),
		pinFields("Earlier keys", r.hosts.Earlier))...)
	for _, s := range r.Secondaries {
		s.print(p)
	}
	r.Retention.print(p)
	if r.Identity != "" {
		p.Line("")
		p.Line("Move %s off this master now.", r.Identity)
		p.Line("Without it no backup can be restored. Keep two copies, neither in the store.")
	}
	if r.Code != "" {
		r.printNewCode(p)
	} else if !u.options.join { // an interrupted run may have stored its roster without printing the code
		p.Line("")
		p.Line("To add a master, run there: %s", r.Join)
		p.Line("If you do not have the join code: %s", hint.F("{steward setup --new-code}"))
	}
	if !r.Pinned {
		p.Line("")
		p.Line("Until keys are pinned, whoever can write to the store can forge verifications.")
		p.Line("When all masters have joined, run on each: %s", hint.F("{steward setup --pin}"))
	}
	p.Line("")
	p.Line("To print the recovery card at any time: %s", hint.F("{steward setup --card}"))
	if r.Changed {
		p.Line("")
		r.printCard(p)
	}
}

func pinFields(label string, pins []trust.Pin) []string {
	var lines []string
	for _, pin := range pins {
		lines = append(lines, pin.String())
	}
	return screen.Repeated(label, lines)
}

// printNewCode says who needs the code, and that it takes nobody's trust away.
func (r setupResult) printNewCode(p *term.Page) {
	p.Line("")
	p.Line("On each of the other masters, run as root:")
	p.Line("  %s", r.Join)
	p.Line("Join code: %s", r.Code)
	p.Line("Keep it secret. It is stored nowhere, and shown only once.")
	for _, janitor := range r.hosts.Janitors {
		p.Line("")
		p.Line("The janitor trusts no new master until it joins again. On %s, run:", janitor.Host)
		p.Line("  %s", hint.F("{steward setup --join --janitor}").Elsewhere())
	}
	if len(r.Masters) > 1 {
		p.Line("")
		p.Line("All keys above stay trusted. Revoke those of lost machines (docs/start/hardening.md):")
		p.Line("  %s", hint.F("{steward backup trust revoke HOST KEY}").Elsewhere())
	}
}
