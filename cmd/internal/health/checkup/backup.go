package checkup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/pruning"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/plan"
)

// reportTime is how long a store may take to return the reason after its time is over.
const reportTime = 50 * time.Millisecond

func (k *Checkup) backup(ctx context.Context) *health.Backup {
	b, _ := k.Backups(ctx, nil)
	return b
}

// Backups returns the state of the backups, and the newest ones. It lists the store if the catalog is nil. An
// unreachable store is a finding, not a failure; the listing is nil then.
func (k *Checkup) Backups(ctx context.Context, c *repo.Catalog) (*health.Backup, *backup.Listing) {
	if k.Config.Store == "" {
		return &health.Backup{}, nil
	}
	r, err := k.Repo(ctx)
	open := make(chan *plan.Status, 1)
	if err == nil {
		go func(r *repo.Repo) { open <- openPlan(ctx, r) }(r)
	}
	if err == nil && c == nil {
		var v *repo.View
		if v, err = repo.OpenView(ctx, r, searched); err == nil {
			defer v.Close()
			r, c = v.Repo, v.Catalog
		}
	}
	var f *Facts
	if err == nil {
		f, err = k.Read(ctx, r, c, nil)
	}
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return k.noAnswer(), nil
	case err != nil:
		return &health.Backup{Configured: true, Store: k.Config.Store, Err: err, Hint: k.Hint(err)}, nil
	}
	f.Backup.Newer = cmp.Or(repo.NewerIdentity(ctx, r), f.Backup.Newer)
	f.Backup.Upkeep.Plan = <-open
	k.facts.Store(f)
	return &f.Backup, f.Listing
}

// Read is [Read] with the facts of this machine and its configuration, if that has the cluster.
func (k *Checkup) Read(ctx context.Context, r *repo.Repo, c *repo.Catalog, l *backup.Listing) (
	*Facts, error,
) {
	f, err := Read(ctx, r, c, l)
	if err != nil || k.Cluster == nil {
		return f, err
	}
	b := &f.Backup
	k.setExpected(b)
	rd := reader{Facts: f, repo: r, catalog: c}
	if err := k.readLoss(ctx, rd); err != nil {
		return f, err
	}
	b.ExampleKeys, b.Credentials = config.ExampleKeys(k.Config), config.Credentials(k.Config)
	b.UntrustedKey, b.Spooled = k.untrustedKey(rd), k.spooledBeyond(c)
	k.addTrust(b, r.Trust())
	b.Unpinned = k.Config.Trust.RosterKey != "" && !r.Trust().Decided()
	if name := k.masterName(); !k.Config.Encryption.None && !slices.Contains(b.Kits, name) {
		b.WithoutKit = name
	}
	b.CAKeys, b.SharedWith = UndecidedCAKeys(k.Config, k.Cluster, k.Machine), k.sharedDataDir()
	b.Upkeep.Rename = k.readRename(ctx, rd)
	// The policies decide only about a warning, so other errors are ignored.
	if b.Upkeep.Policies, err = pruning.Policies(ctx, r, b.Read); object.IsRefusal(err) {
		b.NewerForPrunes = err
	}
	lapse, err := pruning.Check(ctx, r, c, k.Config, k.Cluster, b.Read)
	if lapse != nil {
		b.Unpruned, b.UnprunedNext = lapse.Why, lapse.Next
	}
	return f, err
}

// masterName returns this machine's host name if it is a master, else "".
func (k *Checkup) masterName() string {
	if k.Machine == nil || kit.CheckMaster(k.Machine) != nil {
		return ""
	}
	name, _ := os.Hostname()
	return name
}

// AddDaemon adds what this machine's stewardd has answered; own is nil if it has not.
func (k *Checkup) AddDaemon(b *health.Backup, own *status.Document) {
	if k.Cluster == nil {
		return
	}
	if own == nil {
		if b.Err != nil {
			b.Spooled = k.spooledBeyond(&repo.Catalog{})
		}
		name := k.masterName()
		if k.Config.Trust.RosterKey != "" || slices.ContainsFunc(b.Daemons,
			func(d health.Daemon) bool { return d.Host == name && !d.Silent(b.Newest) }) {
			b.WithoutDaemon = name
		}
		return
	}
	b.Spooled = "" // a running recorder reports its own lag
	c := own.Cluster(k.Cluster.Name)
	if c == nil || c.Store != b.Store && c.ConfiguredStore != k.Config.Store { // --store can name another one
		return
	}
	var jobs []string
	for _, j := range c.Jobs {
		jobs = append(jobs, j.Name)
	}
	SetRunning(b, own.Host, jobs, c.Recorder)
	b.Outage = c.Outage
}

// SetRunning replaces the report of a daemon that is known to run: it may not have stored one yet.
func SetRunning(b *health.Backup, host string, jobs []string, recorder *health.Recorder) {
	others := slices.DeleteFunc(slices.Clone(b.Daemons), func(d health.Daemon) bool { return d.Host == host })
	b.Recorder, b.Daemons = recorder, append(others, health.Daemon{
		Host: host, At: time.Now(), Records: recorder != nil, Snapshots: slices.Contains(jobs, "snapshot"),
		Verifies: slices.ContainsFunc(jobs, func(j string) bool { return strings.HasPrefix(j, "verify-") }),
	})
}

func (k *Checkup) noAnswer() *health.Backup {
	return &health.Backup{
		Configured: true, Store: k.Config.Store, Err: fmt.Errorf("%s did not answer in time", k.Config.Store),
		Hint: hint.F("{steward health --timeout 1m}; {steward backup list}"),
	}
}

// backupWithin returns the result of ask, but never later than ctx allows: a directory on a network file
// system can hang in the kernel, which ignores contexts. There is only one such request at a time, and a late
// answer is used by the next examination.
func (k *Checkup) backupWithin(ctx context.Context, ask func(context.Context) *health.Backup) *health.Backup {
	if k.pending == nil {
		answer := make(chan *health.Backup, 1)
		go func() { answer <- ask(ctx) }()
		k.pending = answer
	}
	var late <-chan time.Time
	for over := ctx.Done(); ; {
		select {
		case b := <-k.pending:
			k.pending = nil
			return b
		case <-over:
			over, late = nil, time.After(reportTime)
		case <-late:
			return k.noAnswer()
		}
	}
}

// setExpected adds the expectations of this machine's configuration, if it has one.
func (k *Checkup) setExpected(b *health.Backup) {
	if k.Config.Path() == "" {
		return
	}
	now, due := time.Now(), k.Cluster.Schedules()
	b.MaxAge = cmp.Or(2*interval(due.Snapshot, now), b.MaxAge)
	b.VerifiedMaxAge = cmp.Or(2*interval(due.Verify, now), b.VerifiedMaxAge)
	b.Recording = b.Recording || k.Cluster.Records()
	b.Rehearsal.MaxAge = 2 * interval(due.Drill, now)
	b.Rehearsal.IdentityOnMaster = k.Cluster.Drill.AllowIdentityOnMaster ||
		k.Cluster.Standby.AllowIdentityOnMaster
}

func interval(s input.Schedule, now time.Time) time.Duration {
	if s.Next(now).IsZero() {
		return 0 // another host may do it: the default applies
	}
	return s.MaxInterval(now)
}
