package setupcmd

import (
	"context"
	"strings"

	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

// chooseCAKeys decides whether the node kit has the keys of authorities. Without a person or a flag, the
// choice stays open.
func (u *setupRun) chooseCAKeys(ctx context.Context) error {
	cl, include := &u.before.Clusters[0], u.options.caKeys
	if owner := u.Machine().Owner; include && owner != nil && owner.Token() == "" && owner.Controller == nil {
		u.Warn("--ca-keys has no effect here: no node kit is stored on %s", owner.Name)
	}
	switch encrypted := len(u.enrollment.Roster.Settings.Recipients) > 0; {
	case include && !encrypted:
		return u.Usage("--ca-keys needs encryption: without recipients, no node kit is stored")
	case u.Given(&u.options.caKeys):
		u.answers.CAKeys = &include
		return nil
	case encrypted && cl.CAKeysChosen():
		u.answers.CAKeys = &cl.Kit.CAKeys
		return nil
	case !encrypted, !u.Interactive(), u.Flags.Yes:
		return nil
	}
	files := checkup.CAKeys(u.Machine())
	if len(files) == 0 {
		return nil
	}
	command.NoteCommands(u.Call, "A lost master cannot be fully restored without these CA keys", files...)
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
