package command

import (
	"context"
	"errors"
	"slices"
	"strings"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// chooseVersions applies --s3-oldest-versions.
func (c *Call) chooseVersions(cfg *config.Config) error {
	switch {
	case !c.Flags.S3OldestVersions:
		return nil
	case store.AbilitiesOfURL(cfg.Store).Mounted:
		return c.Usage("--s3-oldest-versions needs a bucket: the directory %s has no versions", cfg.Store)
	case cfg.Store != "" && !store.AbilitiesOfURL(cfg.Store).Versions:
		return c.Usage("--s3-oldest-versions needs an s3:// store: steward reads no versions in %s", cfg.Store)
	}
	cfg.Stores().ReadOldestVersions()
	return nil
}

// hiddenByVersions are the errors that an overwritten or deleted object causes.
var hiddenByVersions = []error{
	store.NotFound, store.Damaged, object.ErrDamaged, envelope.ErrDamaged, changelog.ErrDamaged, repo.ErrNoData,
	point.ErrNone,
}

// adviseVersions adds --s3-oldest-versions to the hint of a restore that lacks an object of a bucket.
func (s *Session) adviseVersions(err error) error {
	gap, unreachable := errors.AsType[*changelog.UnreachableError](err)
	hidden := unreachable && gap.Below > 0 ||
		slices.ContainsFunc(hiddenByVersions, func(kind error) bool { return errors.Is(err, kind) })
	if !hidden || errors.Is(err, store.Unreadable) || s.Flags.S3OldestVersions ||
		!store.AbilitiesOfURL(s.Config.Store).Versions || !strings.Contains(s.spec.fullName(), "restore ") {
		return err
	}
	advice := hint.Plain("if objects were overwritten or deleted in a bucket with versions, add --s3-oldest-versions")
	if other := AdviceFor(err); !other.IsZero() {
		advice = hint.F("%s; otherwise: %s", advice, other)
	}
	return fail.Hint(err, advice)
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
	sc.URL = repo.StoreURL(oldest.Store())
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
