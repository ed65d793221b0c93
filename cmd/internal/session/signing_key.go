package session

import (
	"context"

	"etcd-steward/backup/repo"
)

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
