package command

import (
	"context"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/internal/config"
)

// chooseVersions applies --s3-oldest-versions.
func (c *Call) chooseVersions(cfg *config.Config) error {
	switch {
	case !c.Flags.S3OldestVersions:
		return nil
	case store.Directory(cfg.Store) != "":
		return c.Usage("--s3-oldest-versions needs a bucket: the directory %s has no versions", cfg.Store)
	}
	cfg.Stores().ReadOldestVersions()
	return nil
}

// applyCurrentSigners adds today's revocations to a repository that is read in its oldest versions. Those
// have every list that was deleted or overwritten, but not one whose name an attacker had used before.
func (s *Session) applyCurrentSigners(ctx context.Context, oldest *repo.Repo) error {
	if !store.ReadsOldest(oldest.Store()) {
		return nil
	}
	sc, err := s.Config.StoreConfig()
	if err != nil {
		return err
	}
	sc.S3.Oldest = nil
	st, err := store.Open(ctx, sc)
	if err != nil {
		return err
	}
	current, err := repo.OpenLater(st, oldest.Cluster())
	if err == nil {
		_, err = current.Trusting(oldest.Trust()).Signers().Apply(ctx)
	}
	return err
}
