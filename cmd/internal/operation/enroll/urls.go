package enroll

import (
	"context"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
)

// readMasters finds out what the masters so far have chosen, before a successor's daemon replaces the
// document of its namesake.
func (u *setupRun) readMasters(ctx context.Context) (err error) {
	u.isNewInstallation = !u.options.Join && !u.service.Enabled && !u.service.Active &&
		u.before.Trust.RosterKey == ""
	if u.repo == nil {
		return nil
	}
	if u.isNewInstallation {
		isUsed, err := setup.HasMasters(ctx, u.repo)
		if u.isNewInstallation = !isUsed; err != nil {
			return err
		}
	}
	u.masters, err = repo.SettingsOfRoster(ctx, u.repo, u.enrollment.Roster.Hosts)
	return err
}

// lackingURLs returns what a new master of a cluster lacks, unless the other masters are known to lack it
// too. `steward recover` has a checklist of its own.
func (u *setupRun) lackingURLs() setup.Lacking {
	if u.service.Enabled && !u.service.Pending || u.isNewInstallation || u.options.IsRecovery {
		return setup.Lacking{}
	}
	l := u.machine.LackingURLs(u.Config)
	isKnown := len(u.masters) > 0
	if isKnown && !slices.ContainsFunc(u.masters, func(m repo.MasterSettings) bool { return m.Notifies }) {
		l.Notify = ""
	}
	if isKnown && !slices.ContainsFunc(u.masters, func(m repo.MasterSettings) bool { return m.Pings }) {
		l.Ping = ""
	}
	return l
}

// inheritedURLs returns the files with the URLs of the master that this one succeeds. A machine with a card
// and without a kit gets them if the identity is at hand.
func (u *setupRun) inheritedURLs(ctx context.Context) []setup.File {
	urls, hasKit := setup.KeptURLs(u.StateDir(), u.repo)
	if !hasKit && !u.service.Enabled && u.before.Trust.RosterKey != "" && !u.options.IsRecovery {
		var err error
		if urls, err = session.FindURLs(ctx, u.Silent(), session.Hostname()); err != nil {
			u.Warn("the notification and ping URLs were not restored: %v", err)
		}
	}
	return u.machine.URLFiles(u.before, urls)
}
