package backupcmd

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/drill"
)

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

func identityCheck(ctx context.Context, s *command.Session) error {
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
	check := coord.IdentityCheck{At: time.Now().UTC(), Host: command.Hostname(), Snapshot: m.ID}
	if err := r.Marks().PutIdentityCheck(ctx, check); err != nil {
		return fail.Hint(fmt.Errorf("the identity opens backup %s, but that is not recorded: %w", m.ID, err),
			"allow writing to coordination/identities/ (the role restore of docs/reference/security.md)")
	}
	command.NoteUnpinned(s, r)
	return s.Answer(check, func(p *term.Page) {
		p.Line("The identity opens the newest backup, %s (%s old).", m.ID, term.Age(time.Since(m.ID.Time())))
	})
}
