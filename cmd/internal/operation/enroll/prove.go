package enroll

import (
	"context"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/operation/backups"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
)

// thisMaster is the [setup.Master] that setup runs on.
type thisMaster struct {
	*session.Session
	repo *repo.Repo
}

func (m thisMaster) Daemon(ctx context.Context) *status.Cluster {
	return status.Ask(ctx, m.Config.Listen).Cluster(m.Config.Clusters[0].Name)
}

func (m thisMaster) NewestBackup(ctx context.Context) (*object.Manifest, error) {
	return session.NewestManifest(ctx, m.repo)
}

func (m thisMaster) TakeBackup(ctx context.Context) (*object.Manifest, error) {
	taken, err := backups.Take(ctx, m.Session, backups.TakeOptions{})
	return taken.Manifest, err
}

func (m thisMaster) AddKit(ctx context.Context) { backups.AddKit(ctx, m.Session, m.repo) }

func (m thisMaster) StoreKit(ctx context.Context) error {
	_, err := backups.StoreKit(ctx, m.Session, m.repo, &m.Config.Clusters[0])
	return err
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
	m, code, err := setup.Proof{
		Master: thisMaster{u.Session, r}, Config: u.Config, Repo: r, Enrollment: &u.enrollment,
		Changed: out.Changed, Began: u.machine.Now,
	}.Run(ctx)
	if err != nil {
		return err
	}
	out.Code, out.Recipients = code, u.enrollment.Roster.Settings.Recipients
	out.Masters, _ = coord.RosterHosts(ctx, r.Documents()) // an error must not lose the new code
	_, _ = r.Signers().Apply(ctx)                          // a new roster says whose reports count
	out.hosts = setup.SortHosts(ctx, r, out.Masters)
	out.Store, out.Cluster = u.Config.Store, r.Cluster()
	out.Backup, out.Revision, out.confirmation = m.ID, m.Database.Revision, m.Confirmation
	out.Identity, out.Pinned = identityLeft(u.StateDir(), out.Recipients), r.Trust().Decided()
	out.Retention = checkRetention(ctx, u.Config, r)
	u.unprotected = u.checkHistory(ctx, r)
	u.proveSecondaries(ctx)
	err = out.addCard(ctx, u.Session, r)
	if err != nil {
		u.Warn("no recovery card: %v", err)
	}
	return setup.ClearPending()
}
