package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/drill"
)

func identityNewCommand() *command.Spec {
	return &command.Spec{
		Name:    "new",
		Summary: "create the key that decrypts backups",
		Args:    "[FILE]",
		Help: `Writes a secret key, the identity, to FILE (default: ` + session.ExampleIdentity + `) in
the format of age-keygen. Only you can read the file, and an existing one is never replaced. Prints
the public key, the recipient, which is all that taking backups needs.`,
		Examples: []string{
			"steward identity new",
			"export STEWARD_RECIPIENTS=$(steward identity new ~/identity.txt)",
		},
		RunBare: identityNew,
	}
}

// createdIdentity is the answer of `steward identity new`.
type createdIdentity struct {
	File      string `json:"identity_file"`
	Recipient string `json:"recipient"`
}

func identityNew(_ context.Context, c *command.Call) error {
	name := cmp.Or(c.Arg(0), session.ExampleIdentity)
	switch {
	case name == "-":
		return c.Usage("an identity is written only to a file, not to standard output")
	case c.Given(&c.Flags.Identities) && len(c.Arguments) == 0:
		return c.Usage("--identity names an existing file: pass the new one as the argument")
	}
	file, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return fmt.Errorf("generate an identity: %w", err)
	}
	if err := writeIdentity(file, id); err != nil {
		return err
	}
	out := createdIdentity{File: file, Recipient: id.Recipient().String()}
	if err := c.Answer(out, func(p *term.Page) { p.Line("%s", out.Recipient) }); err != nil || c.JSON() {
		return err
	}
	c.Note("wrote the secret key to %s", file)
	cfg, err := c.ResolveConfig()
	if err != nil { // an identity needs no configuration: the next command reports an invalid one
		cfg = nil
	} else if e := cfg.Encryption; e.None || len(e.Recipients) > 0 || e.RecipientsFile != "" {
		c.Note("keep a copy away from etcd and the store")
		c.Note("it opens no backups, unless you add its public key to encryption.recipients")
		return nil
	}
	c.Note("no backup can be restored without it: keep a copy away from etcd and the store")
	session.NoteCommands(c.Session, "to take an encrypted backup", firstBackupCommands(c, cfg, out.Recipient)...)
	return nil
}

func writeIdentity(file string, id *age.X25519Identity) error {
	err := fs.ErrExist
	if _, missing := os.Lstat(file); missing != nil {
		err = atomicfile.Create(file, fmt.Appendf(nil, "# created: %s\n# public key: %s\n%s\n",
			time.Now().Format(time.RFC3339), id.Recipient(), id), 0o600)
	}
	if errors.Is(err, fs.ErrExist) {
		advice := hint.F("name a new file: {steward identity new %s}", session.UnusedName(file))
		if key := session.OwnRecipient(file); key != "" {
			advice = hint.F("use it with --recipient %s, or %s", key, advice)
		}
		return fail.Refused(fmt.Errorf("%s already exists", file), advice)
	}
	if cause, ok := errors.AsType[syscall.Errno](err); ok { // without the name of the temporary file
		err = fmt.Errorf("write %s: %w", file, cause)
	}
	return fail.Hint(err, "name a file in an existing directory that you can write to")
}

// firstBackupCommands returns the commands that take a backup for a new recipient.
func firstBackupCommands(c *command.Call, cfg *config.Config, recipient string) (commands []hint.Text) {
	var args []string
	if cfg != nil {
		c.Config = cfg
		if cfg.Store == "" {
			commands = append(commands, session.MkdirHint(session.ExampleStore))
			args = []string{"--store", session.ExampleStore}
		} else if dir := missingStoreDir(cfg.Store); dir != "" {
			commands = append(commands, session.MkdirHint(dir))
		}
	}
	return append(commands, hint.F("{steward backup create %s %s --recipient %s}", c.RepeatAll(), args, recipient))
}

func identityCheckCommand() *command.Spec {
	return &command.Spec{
		Name:    "check",
		Summary: "prove that your identity opens the newest backup",
		Help: `Use the copy of the identity that you would use after a disaster: the configured
one does not count. Without --identity, it asks for the key. Exits with 3 if the identity does not
match.`,
		Details: `It decrypts the beginning of the newest backup and of its change log, and records
that in the repository. "steward health" reminds you after 90 days.`,
		Examples: []string{"steward identity check --identity steward-identity.txt"},
		Uses:     command.Reading,
		Run:      identityCheck,
	}
}

func identityCheck(ctx context.Context, s *command.Call) error {
	s.Config.Encryption.IdentityFile = "" // it would be lost with this machine
	ids, err := s.IdentitiesOrAsk(ctx)
	if err != nil {
		return err
	}
	r, err := s.Repository(ctx)
	if err != nil {
		return err
	}
	m, err := drill.OpenNewest(ctx, r, ids)
	if err != nil {
		return err
	}
	if !m.Object.Encrypted() {
		return s.Usage("the newest backup, %s, is not encrypted: it needs no identity", m.ID)
	}
	check := coord.IdentityCheck{At: time.Now().UTC(), Host: session.Hostname(), Snapshot: m.ID}
	if err := r.Marks().PutIdentityCheck(ctx, check); err != nil {
		return fail.Hint(fmt.Errorf("the identity opens backup %s, but that is not recorded: %w", m.ID, err),
			"allow writing to coordination/identities/ (the role restore of docs/reference/security.md)")
	}
	session.NoteUnpinned(s.Session, r)
	return s.Answer(check, func(p *term.Page) {
		p.Line("The identity opens the newest backup, %s (%s old).", m.ID, term.Age(time.Since(m.ID.Time())))
	})
}
