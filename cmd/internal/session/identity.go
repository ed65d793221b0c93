package session

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// Identities loads the identities that were passed, or else the configured one.
func (s *Session) Identities() ([]age.Identity, error) {
	if len(s.TypedIdentities) > 0 {
		return s.TypedIdentities, nil
	}
	if len(s.Person.Identities) > 0 {
		return s.Person.Identities, nil
	}
	files := s.IdentityFiles()
	if len(files) == 0 && s.Config.Encryption.IdentityFile != "" {
		files = []string{s.Config.Encryption.IdentityFile}
	}
	var all []age.Identity
	for _, f := range files {
		ids, err := envelope.LoadIdentities(f)
		if err != nil {
			return nil, err
		}
		all = append(all, ids...)
	}
	return all, nil
}

// IdentityFiles returns the files that --identity or its variable names.
func (s *Session) IdentityFiles() []string {
	if files := s.Flags.Identities; len(files) > 0 {
		return files
	}
	if file := os.Getenv("STEWARD_IDENTITY"); file != "" {
		return []string{file}
	}
	return nil
}

// identityTries is how often a person is asked. Empty lines and comments of a pasted file do not count.
const identityTries = 3

// IdentitiesOrAsk also lets a person type an identity, or the name of its file. It is not stored.
func (s *Session) IdentitiesOrAsk(ctx context.Context) ([]age.Identity, error) {
	return s.identitiesOrAsk(ctx, func() bool { return true })
}

// IdentitiesFor is IdentitiesOrAsk, without the question if a restore point is known not to be encrypted.
func (s *Session) IdentitiesFor(ctx context.Context, at point.Point) ([]age.Identity, error) {
	return s.identitiesOrAsk(ctx, func() bool {
		r, err := ReachRepository(ctx, s.Silent())
		if err != nil {
			return true
		}
		located, err := point.Locate(ctx, r, at, point.Options{})
		return err != nil || located.NeedIdentity(nil) != nil
	})
}

func (s *Session) identitiesOrAsk(ctx context.Context, needed func() bool) ([]age.Identity, error) {
	ids, err := s.Identities()
	canHide := s.Interactive() && !s.Person.IsRemote
	if err != nil || len(ids) > 0 || s.Config.Encryption.None || !canHide || !needed() {
		return ids, err
	}
	return s.AskIdentities(ctx)
}

// AskIdentities lets a person type an identity, or the name of its file. An empty answer is none.
func (s *Session) AskIdentities(ctx context.Context) ([]age.Identity, error) {
	for prompt, tries := identityPrompt, 0; tries < identityTries; {
		text, err := Typed(ctx, s,
			func() (string, error) { return term.AskSecret(s.Stdin, s.Stderr, prompt) })
		if err != nil || text == "" && prompt != "" {
			return nil, err
		}
		if prompt = ""; text == "" || text[0] == '#' {
			continue
		}
		ids, err := identityFrom(text)
		if err == nil {
			s.Note("to skip this question next time, export STEWARD_IDENTITY=FILE")
			return ids, nil
		}
		s.Note("%v", err)
		prompt, tries = identityPrompt, tries+1
	}
	return nil, s.Usage("no identity")
}

const identityPrompt = "Age secret key, or path of the identity file (input is hidden; empty: none):"

// identityFrom reads what a person has typed. No error repeats it: it may be most of a secret.
func identityFrom(text string) ([]age.Identity, error) {
	if strings.Contains(strings.ToUpper(text), "SECRET-KEY") || strings.HasPrefix(text, "AGE-PLUGIN-") {
		return envelope.ParseIdentities(text)
	}
	if rest, ok := strings.CutPrefix(text, "~/"); ok {
		home, err := os.UserHomeDir()
		if err != nil {
			return nil, err
		}
		text = filepath.Join(home, rest)
	}
	if _, err := os.Stat(text); err != nil {
		return nil, errors.New("neither an age secret key nor the path of a file")
	}
	return envelope.LoadIdentities(text)
}

// NoteUnpinned warns if other machines ignore what this one has recorded.
func NoteUnpinned(s *Session, r *repo.Repo) {
	if key, ignored := r.Trust().IgnoredElsewhere(); ignored {
		s.Warn("other machines ignore this report: this machine's key is not pinned as a verifier")
		s.Note("to pin it (see docs/backup/drills.md): %s",
			hint.F("{steward backup trust add %s %s --verifier}", Hostname(), key))
		s.Note("once any verifier is pinned, the masters' own verifications no longer count")
	}
}

// PublicKeyOf returns the recipient of an identity; "" if only a plugin knows it.
func PublicKeyOf(id age.Identity) string {
	switch id := id.(type) {
	case *age.X25519Identity:
		return id.Recipient().String()
	case *age.HybridIdentity:
		return id.Recipient().String()
	}
	return ""
}

// needSigningKey creates a missing key now, since the last step of a backup needs it. A job with a new home
// would make one at each run, and no restore could trust its backups.
func needSigningKey(ctx context.Context, s *Session, r *repo.Repo) error {
	before, _ := s.Config.PublicKey() // Signer has the better error
	if _, err := r.Trust().Signer(); err != nil || before != "" {
		return err
	}
	if s.isStep { // steward recover gives the key to stewardd, and has the key listed
		return nil
	}
	catalog, err := repo.BackupCatalog(ctx, r)
	if err == nil && len(catalog.Backups()) > 0 {
		s.Warn("new signing key for a repository that has backups: %s", s.Config.Trust.KeyFile)
		s.Note("keep it between runs, or name a lasting one with trust.key_file or --signing-key-file")
	}
	return err
}
