package command

import (
	"context"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
)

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
