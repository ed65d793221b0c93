package enroll

import (
	"context"
	"strings"

	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/term"
)

// chooseCAKeys decides whether the node kit has the keys of authorities. A new master follows the first
// one. Without a person or a flag, an existing installation's choice stays open.
func (u *setupRun) chooseCAKeys(ctx context.Context) error {
	cl, include := &u.before.Clusters[0], u.options.CAKeys != nil && *u.options.CAKeys
	if owner := u.Machine().Owner; include && owner != nil && owner.Token() == "" && owner.Controller == nil {
		u.Warn("--ca-keys has no effect here: no node kit is stored on %s", owner.Name)
	}
	switch encrypted := len(u.enrollment.Roster.Settings.Recipients) > 0; {
	case include && !encrypted:
		return u.Usage("--ca-keys needs encryption: without recipients, no node kit is stored")
	case u.options.CAKeys != nil:
		u.answers.CAKeys = &include
		return nil
	case encrypted && cl.CAKeysChosen():
		u.answers.CAKeys = &cl.Kit.CAKeys
		return nil
	case !encrypted:
		return nil
	case u.options.Join && u.before.Trust.RosterKey == "" && !u.service.Enabled && len(u.masters) > 0 &&
		u.masters[0].CAKeys != nil:
		u.answers.CAKeys = u.masters[0].CAKeys
		u.Note("as on %s: --ca-keys=%t", u.masters[0].Host, *u.answers.CAKeys)
		return nil
	}
	files, canAsk := checkup.CAKeys(u.Machine()), u.Interactive() && !u.Flags.Yes
	if len(files) == 0 || !canAsk && !u.isNewInstallation {
		return nil
	}
	if !canAsk {
		u.Note("the encrypted node kit includes the CA keys; --ca-keys=false keeps them out")
		u.answers.CAKeys = new(true)
		return nil
	}
	session.NoteCommands(u.Session, "A lost master cannot be fully restored without these CA keys", files...)
	u.Note("With them in the backups, whoever has the identity can issue certificates.")
	return u.askUntilValid(ctx, term.Ask, "Include them in the encrypted node kit (recommended)? [Y/n]",
		func(text string) error {
			switch strings.ToLower(text) {
			case "", "y", "yes":
				include = true
			case "n", "no":
			default:
				return u.Usage("answer y or n")
			}
			u.answers.CAKeys = &include
			return nil
		})
}
