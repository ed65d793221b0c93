package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/checkup"
	"etcd-steward/cmd/steward/internal/backupcmd"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host"
)

// chooseCAKeys decides whether the node kit has the keys of authorities. Without a person or a flag, the
// choice stays open.
func (u *setupRun) chooseCAKeys(ctx context.Context) error {
	cl, include := &u.before.Clusters[0], u.Bool("ca-keys")
	switch encrypted := len(u.roster.Settings.Recipients) > 0; {
	case include && !encrypted:
		return u.Usage("--ca-keys needs encryption: without recipients, no node kit is stored")
	case u.IsSet("ca-keys"):
		u.answers.CAKeys = &include
		return nil
	case encrypted && cl.CAKeysChosen():
		u.answers.CAKeys = &cl.Kit.CAKeys
		return nil
	case !encrypted, !u.Interactive(), u.Bool("yes"):
		return nil
	}
	files := checkup.CAKeys(host.Detect("/"))
	if len(files) == 0 {
		return nil
	}
	command.NoteCommands(u.Call, "A lost master cannot be fully restored without these CA keys", files...)
	u.Note("With them in the backups, whoever has the identity can issue certificates.")
	return u.askUntilValid(ctx, "Include them in the encrypted node kit (recommended)? [Y/n]",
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

// proveCAKeys fails unless the kit that should have the CA keys is stored: the card will not list them.
func (u *setupRun) proveCAKeys(ctx context.Context, r *repo.Repo) error {
	cl := &u.Config.Clusters[0]
	if !cl.Kit.CAKeys || u.Config.Encryption.None {
		return nil
	}
	if _, err := backupcmd.StoreKit(ctx, u.Session, r, cl); err != nil && !errors.Is(err, kit.ErrNothing) {
		return fmt.Errorf("the CA keys are not backed up: %w", err)
	}
	return nil
}
