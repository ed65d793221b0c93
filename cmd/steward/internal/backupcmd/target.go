package backupcmd

import (
	"context"
	"fmt"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
)

// targetStore is the store that a command writes to, beside the one that it reads.
type targetStore struct{ url, endpoint, region, caFile, profile string }

func (t *targetStore) flags() []*command.Flag {
	return []*command.Flag{
		command.String(&t.url, "to", "`URL` of the second store, or its configured name"),
		command.String(&t.endpoint, "to-s3-endpoint", "`URL` of the second S3 server").EmptyIsUnset(),
		command.String(&t.region, "to-s3-region", "`REGION` of the second bucket").MayBeEmpty(),
		command.String(&t.caFile, "to-s3-ca-file", "`FILE` with the only authorities to trust for it").MayBeEmpty(),
		command.String(&t.profile, "to-s3-profile", "`PROFILE` with its keys in the shared AWS files").MayBeEmpty(),
	}
}

// settings returns those of the target, and of the store in use. A URL gets the latter unless another server
// is named.
func (t *targetStore) settings(s *command.Call) (sc, source store.Config, err error) {
	if source, err = s.Config.StoreConfig(); err != nil {
		return sc, source, err
	}
	sc, named, err := s.Config.Stores().NamedStore(t.url)
	if err != nil {
		return sc, source, err
	}
	if !named {
		if sc.URL, err = s.Config.Stores().Absolute(t.url); err != nil {
			return sc, source, s.Usage("--to: %v", err)
		}
		if !s.Given(&t.endpoint, &t.profile) && store.AbilitiesOfURL(sc.URL).Settings == store.S3Block {
			sc.S3 = source.S3
		}
	}
	if store.AbilitiesOfURL(sc.URL).Settings == store.AzureBlock {
		if s.Given(&t.endpoint, &t.region, &t.caFile, &t.profile) {
			return sc, source, s.Usage("the --to-s3 flags do not apply to %s", sc.URL)
		}
		if cfg := *s.Config; !named {
			cfg.Store = sc.URL
			if sc, err = cfg.StoreConfig(); err != nil {
				return sc, source, err
			}
		}
	}
	sc.S3.Oldest = nil
	if s.Given(&t.profile) {
		sc.S3.AccessKeyID, sc.S3.SecretAccessKey, sc.S3.SessionToken = "", "", ""
	}
	for flag, field := range map[*string]*string{
		&t.endpoint: &sc.S3.Endpoint, &t.region: &sc.S3.Region, &t.caFile: &sc.S3.CAFile,
		&t.profile: &sc.S3.Profile,
	} {
		if s.Given(flag) {
			*field = *flag
		}
	}
	sc.S3.Endpoint = address.ServerURL(sc.S3.Endpoint)
	return sc, source, nil
}

// openRepository opens the cluster's repository in the target.
func (t *targetStore) openRepository(ctx context.Context, s *command.Call, from *repo.Repo) (
	*repo.Repo, error,
) {
	sc, source, err := t.settings(s)
	if err != nil {
		return nil, err
	}
	st, err := store.Open(ctx, sc)
	if err != nil {
		return nil, fmt.Errorf("--to: %w", err)
	}
	to, err := s.OpenRepository(ctx, st, from.Cluster())
	if to != nil && to.Store().String() == from.Store().String() &&
		(store.AbilitiesOfURL(sc.URL).Mounted || sc.S3.Endpoint == source.S3.Endpoint &&
			sc.Azure.ServiceURL() == source.Azure.ServiceURL()) {
		return nil, s.Usage("--to %s is the store to copy from", st)
	}
	return to, err
}
