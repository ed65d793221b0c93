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
	"etcd-steward/backup/repo/kits"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/config/schedule"
	"etcd-steward/membership/health"
)

const (
	// listed is how many of the newest backups are searched for the last verified one.
	listed = 30
	// clockSkew is how far in the future a backup may be dated.
	clockSkew = 15 * time.Minute
	// reportTime is how long a store may take to return the reason after its time is over.
	reportTime = 50 * time.Millisecond
)

func (k *Checkup) backup(ctx context.Context) *health.Backup {
	b, _ := k.Backups(ctx, nil)
	return b
}

// Backups returns the state of the backups, and the newest trusted ones. It lists the store if the catalog is
// nil. An unreachable store is a finding, not a failure; the listing is nil then.
func (k *Checkup) Backups(ctx context.Context, c *repo.Catalog) (*health.Backup, *backup.Listing) {
	if k.Config.Store == "" {
		return &health.Backup{}, nil
	}
	b := &health.Backup{Configured: true, Store: k.Config.Store}
	r, err := k.Repo(ctx)
	var l *backup.Listing
	if err == nil {
		daemons, _ := r.Marks().Daemons(ctx) // errors are reported below
		k.daemons.Store(&daemons)
		l, err = trustedBackups(ctx, r, c, listed)
		if err == nil && len(l.Backups) == 0 && l.Older > 0 { // forged backups must not hide good ones
			l, err = trustedBackups(ctx, r, c, 0)
		}
	}
	if err == nil {
		b.Rehearsal, err = k.rehearsal(ctx, r, l)
	}
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return k.noAnswer(), nil
	case err != nil:
		b.Err, b.Hint = err, k.Hint(err)
		return b, nil
	}
	k.setExpected(b)
	summarize(b, l)
	if p, err := r.Marks().Pause(ctx); err == nil && p.Holds(time.Now()) {
		b.PausedUntil, b.PausedWhy = p.Until, "from "+p.Host+": "+p.Reason
	}
	b.Unpinned = k.Config.Trust.RosterKey != "" && !r.Trust().Decided()
	b.WithoutKit = k.withoutKit(ctx, r)
	b.Untrusted = slices.ContainsFunc(r.Documents().Ignored(),
		func(o sealed.Ignored) bool { return strings.HasPrefix(o.Key, "coordination/verified/") })
	return b, l
}

// withoutKit returns this machine's host name if it could store a node kit, and has stored none.
func (k *Checkup) withoutKit(ctx context.Context, r *repo.Repo) string {
	name, err := os.Hostname()
	if err != nil || k.Config.Encryption.None || k.Machine == nil || kit.CheckMaster(k.Machine) != nil {
		return ""
	}
	if hosts, err := kits.Of(r.Documents()).Hosts(ctx); err != nil || slices.Contains(hosts, name) {
		return ""
	}
	return name
}

// trustedBackups lists the newest backups without those that the pinned keys show to be forged; last 0 means
// all.
func trustedBackups(ctx context.Context, r *repo.Repo, c *repo.Catalog, last int) (*backup.Listing, error) {
	l, err := backup.List(ctx, backup.ListOptions{Repo: r, Last: last, Catalog: c})
	if err == nil {
		l.Backups = slices.DeleteFunc(l.Backups,
			func(row verify.Backup) bool { return !r.Trust().Decides(row.Signed) })
	}
	return l, err
}

func (k *Checkup) noAnswer() *health.Backup {
	return &health.Backup{
		Configured: true, Store: k.Config.Store, Err: fmt.Errorf("%s did not answer in time", k.Config.Store),
		Hint: "steward health --timeout 1m; steward backup list",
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
	b.MaxAge, b.VerifiedMaxAge = 2*interval(due.Snapshot, now), 2*interval(due.Verify, now)
	b.Recording = k.Cluster.Records()
}

func interval(s schedule.Schedule, now time.Time) time.Duration {
	if s.Next(now).IsZero() {
		return 0 // another host may do it: the default applies
	}
	return s.MaxInterval(now)
}

// summarize adds the state of a listing.
func summarize(b *health.Backup, l *backup.Listing) {
	b.Store = l.Store
	var timeline object.Timeline
	for _, row := range l.Backups { // the newest first
		if v := row.Verified; v != nil && v.At.After(b.Verified) {
			b.Verified, b.VerifiedOK, b.VerifyProblem, b.VerifiedID, b.VerifiedRevision = v.At, v.OK,
				v.Problem, string(row.ID), int64(row.Revision)
		}
		if row.Good() && b.Newest.IsZero() && !row.Time.After(time.Now().Add(clockSkew)) {
			b.Newest, b.NewestID, b.NewestRevision, timeline = row.Time, string(row.ID), int64(row.Revision),
				row.Timeline
		}
	}
	if l.AnyMoment == nil {
		return
	}
	for _, r := range l.AnyMoment.Recorded {
		if r.Ended == "" && r.Time.After(b.Through) {
			b.Recording, b.Through, b.ThroughRevision = true, r.Time, int64(r.Through)
		}
	}
	for _, g := range slices.Backward(l.AnyMoment.Gaps) {
		if g.Timeline == timeline {
			b.Gaps = append(b.Gaps, health.Gap{
				Text: fmt.Sprintf("revisions %d to %d: %s", g.From, g.To, cmp.Or(g.Reason, "not recorded")),
				Open: int64(g.To) >= b.NewestRevision,
			})
		}
	}
}
