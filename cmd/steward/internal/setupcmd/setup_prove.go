package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/roster"
	"etcd-steward/cmd/internal/provision"
	"etcd-steward/cmd/internal/status"
	"etcd-steward/cmd/steward/internal/backupcmd"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/screen"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// How long the daemon may be not ready: while it takes a backup, and for any other reason.
const (
	firstBackupLimit = 30 * time.Minute
	readyLimit       = 90 * time.Second
)

// proveBackups waits until the daemon works and a backup with the new settings is stored. From here on only
// the files that were written count. A new roster comes last, so that its code is printed.
func (u *setupRun) proveBackups(ctx context.Context) (err error) {
	u.result.Join = u.joinCommand()
	if u.Config, err = daemonConfig(); err != nil {
		return err
	}
	r, err := u.IntactRepository(ctx)
	if err == nil && u.Bool("join") { // the others must know the key before they meet its first backup
		err = u.publishKey(ctx, r)
		u.code = nil
	}
	if err == nil {
		err = u.awaitDaemon(ctx)
	}
	if err != nil {
		return err
	}
	m, err := command.NewestManifest(ctx, r)
	switch {
	case !u.result.Changed && err != nil:
		return err
	case !u.result.Changed:
	case err == nil && m.Source.Host == command.Hostname() &&
		!m.ID.Time().Before(u.machine.Now.Truncate(time.Second)) &&
		slices.Equal(m.Object.Recipients, u.roster.Settings.Recipients):
		backupcmd.AddKit(ctx, u.Session, r)
	default: // the daemon had nothing to do, so this master's keys and recipients are not proven yet
		command.BoundMemory()
		if m, err = backupcmd.CreateBackup(ctx, u.Session); err != nil {
			return err
		}
	}
	if err := u.proveCAKeys(ctx, r); err != nil {
		return err
	}
	if err := u.publishKey(ctx, r); err != nil {
		return err
	}
	out := &u.result
	out.Masters, _ = roster.Hosts(ctx, r.Documents()) // an error must not lose the new code
	out.Store, out.Cluster, out.Recipients = u.Config.Store, r.Cluster(), u.roster.Settings.Recipients
	out.Backup, out.Revision = m.ID, m.Database.Revision
	out.Identity, out.Pinned = identityLeft(u.String("new-identity"), out.Recipients), r.Trust().Decided()
	out.Retention = checkRetention(ctx, u.Config, r)
	u.unprotected = u.checkHistory(ctx, r)
	if out.Card, err = recoveryCard(ctx, u.Session, r); err != nil {
		u.Note("warning: no recovery card: %v", err)
	}
	return provision.Finish()
}

// awaitDaemon waits until the daemon has a recent backup and reaches etcd.
func (u *setupRun) awaitDaemon(ctx context.Context) error {
	const hint = "see journalctl -u stewardd, then run the same command again"
	if u.result.Changed {
		u.Note("waiting for stewardd and a proven backup")
	}
	cl := &u.Config.Clusters[0]
	for begun := time.Now(); ; {
		why, limit := whyNotReady(status.Ask(ctx, u.Config.Listen).Cluster(cl.Name), cl)
		if why == "" {
			return nil
		}
		if time.Since(begun) > limit {
			return fail.Hint(errors.New("stewardd is set up but does not work: "+why), hint)
		}
		if err := probe.Pause(ctx, 200*time.Millisecond); err != nil {
			return fail.Hint(fmt.Errorf("waiting for stewardd (%s): %w", why, err), hint)
		}
	}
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
	case strings.Contains(why, "no backup yet"), strings.Contains(why, " old (limit "):
		return why, firstBackupLimit
	case why == "" && cl.Watched() && (c.View == nil || !slices.ContainsFunc(c.View.Members, answers)):
		why = "no member of etcd answers it"
	}
	return why, readyLimit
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
	var masters []string
	for _, pin := range r.Masters {
		masters = append(masters, pin.String())
	}
	p.Fields(append([]string{
		"Backup", fmt.Sprintf("%s, revision %d, proven", r.Backup, r.Revision),
		"Snapshots", cl.Snapshot.Schedule + " (" + cl.Snapshot.Timezone + ")",
		"Changes", changes, "Readable by", readers,
	}, screen.Repeated("Masters", masters)...)...)
	r.Retention.print(p)
	if r.Identity != "" {
		p.Line("")
		p.Line("Move %s off this master now.", r.Identity)
		p.Line("Without it no backup can be restored. Keep two copies, neither in the store.")
	}
	if r.Code != "" {
		p.Line("")
		p.Line("On each of the other masters, run as root:")
		p.Line("  %s", r.Join)
		p.Line("Join code: %s", r.Code)
		p.Line("Keep it secret. It is stored nowhere, and shown only once.")
	} else if !u.Bool("join") { // an interrupted run may have stored its roster without printing the code
		p.Line("")
		p.Line("To add a master, run there: %s", r.Join)
		p.Line("If you do not have the join code: steward setup --new-code")
	}
	if !r.Pinned {
		p.Line("")
		p.Line("Until keys are pinned, whoever can write to the store can forge verifications.")
		p.Line("When all masters have joined, run on each: steward setup --pin")
	}
	p.Line("")
	p.Line("To print the recovery card at any time: steward setup --card")
	if r.Changed {
		p.Line("")
		r.printCard(p)
	}
}
