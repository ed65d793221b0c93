package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
)

// How long the daemon may be not ready: while it takes a backup, and for any other reason.
const (
	firstBackupLimit = 30 * time.Minute
	readyLimit       = 90 * time.Second
)

// A Master is the machine whose backups are proven.
type Master interface {
	// Daemon returns what stewardd reports about the cluster; nil if it does not answer.
	Daemon(context.Context) *status.Cluster
	NewestBackup(context.Context) (*object.Manifest, error)
	// TakeBackup also does AddKit.
	TakeBackup(context.Context) (*object.Manifest, error)
	// AddKit is StoreKit with a warning instead of an error.
	AddKit(context.Context)
	StoreKit(context.Context) error
	Note(format string, a ...any)
}

// A Proof shows that a master takes backups with the files that setup has written.
type Proof struct {
	Master     Master
	Config     *config.Config // as written
	Repo       *repo.Repo
	Enrollment *Enrollment
	// Changed is set if this run has changed anything. Then no backup from before Began counts.
	Changed bool
	Began   time.Time
}

// Run waits until the daemon works and a backup with the new settings is stored, and publishes the
// enrollment. A new roster comes last, so that no error loses its code.
func (p Proof) Run(ctx context.Context) (backup *object.Manifest, newCode string, err error) {
	if p.Enrollment.joins { // the others must know the key before they meet its first backup
		if _, err := p.Enrollment.Publish(ctx, p.Repo); err != nil {
			return nil, "", err
		}
	}
	if err := p.awaitDaemon(ctx); err != nil {
		return nil, "", err
	}
	if backup, err = p.proveBackup(ctx); err != nil {
		return nil, "", err
	}
	if err := p.proveCAKeys(ctx); err != nil {
		return nil, "", err
	}
	if err := p.Enrollment.keepRevocations(ctx, p.Repo); err != nil {
		p.Master.Note("%s", hint.F("the new code has not signed the revocations (%v); see {steward backup trust list}", err))
	}
	newCode, err = p.Enrollment.Publish(ctx, p.Repo)
	return backup, newCode, err
}

// awaitDaemon waits until the daemon has a recent backup and reaches etcd.
func (p Proof) awaitDaemon(ctx context.Context) error {
	if p.Changed {
		p.Master.Note("waiting for stewardd and a proven backup")
	}
	return AwaitCluster(ctx, p.Master.Daemon, &p.Config.Clusters[0])
}

// AwaitCluster waits until the daemon works for one cluster, about which ask returns its report.
func AwaitCluster(ctx context.Context, ask func(context.Context) *status.Cluster, cl *config.Cluster) error {
	var why string
	begun := time.Now()
	_, err := wait.Until(ctx, 200*time.Millisecond, wait.Forever, func() (bool, error) {
		var limit time.Duration // it changes with the reason
		why, limit = whyNotReady(ask(ctx), cl)
		return why == "" || time.Since(begun) > limit, nil
	})
	if err != nil {
		err = fmt.Errorf("waiting for stewardd (%s): %w", why, err)
	} else if why != "" {
		err = errors.New("stewardd is set up but does not work: " + why)
	}
	return fail.Hint(err, hint.F("see {journalctl -u stewardd}, then run the same command again"))
}

// whyNotReady returns what the daemon lacks, and how long that may last; "" if it works.
func whyNotReady(c *status.Cluster, cl *config.Cluster) (string, time.Duration) {
	if c == nil {
		return "no answer", readyLimit
	}
	why := strings.Join(c.NotReady, "; ")
	for _, j := range c.Jobs {
		if j.Name == "snapshot" && j.Error != "" {
			return j.Error, 0
		}
	}
	answers := func(m status.Member) bool { return m.Answers }
	switch {
	case why != "" && awaitsSnapshot(c):
		return why, firstBackupLimit
	case why == "" && cl.Watched() && (c.View == nil || !slices.ContainsFunc(c.View.Members, answers)):
		why = "no member of etcd answers it"
	}
	return why, readyLimit
}

// awaitsSnapshot reports whether the daemon lacks a recent backup, and takes one itself.
func awaitsSnapshot(c *status.Cluster) bool {
	isDue := func(f health.Finding) bool {
		return f.Kind == health.BackupMissing || f.Kind == health.BackupStale
	}
	isSnapshot := func(j status.Job) bool { return j.Name == "snapshot" }
	return slices.ContainsFunc(c.Findings, isDue) && slices.ContainsFunc(c.Jobs, isSnapshot)
}

func (p Proof) proveBackup(ctx context.Context) (*object.Manifest, error) {
	m, err := p.Master.NewestBackup(ctx)
	if !p.Changed {
		return m, err
	}
	if err == nil && m.Source.Host == p.Enrollment.Host &&
		!m.ID.Time().Before(p.Began.Truncate(time.Second)) &&
		slices.Equal(m.Object.Recipients, p.Enrollment.Roster.Settings.Recipients) {
		p.Master.AddKit(ctx)
		return m, nil
	}
	// The daemon had nothing to do, so this master's keys and recipients are not proven yet.
	return p.Master.TakeBackup(ctx)
}

// proveCAKeys fails unless the kit that should have the CA keys is stored: the card will not list them.
func (p Proof) proveCAKeys(ctx context.Context) error {
	if !p.Config.Clusters[0].Kit.CAKeys || p.Config.Encryption.None {
		return nil
	}
	if err := p.Master.StoreKit(ctx); err != nil && !errors.Is(err, kit.ErrNothing) {
		return fmt.Errorf("the CA keys are not backed up: %w", err)
	}
	return nil
}
