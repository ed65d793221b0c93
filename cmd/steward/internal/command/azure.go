package command

import (
	"slices"
	"strings"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
)

func (s *Shared) azureFlags() []*Flag {
	a := &s.Azure
	flags := carriedIn(Store,
		String(&a.Account, "azure-account", "`NAME` of the storage account of an az:// store").
			Sets("azure.account").orEnv("STEWARD_AZURE_ACCOUNT").EmptyIsUnset(),
		String(&a.Endpoint, "azure-endpoint", "`URL` of the blob service, outside Azure's public cloud").
			Sets("azure.endpoint").orEnv("STEWARD_AZURE_ENDPOINT").EmptyIsUnset(),
		String(&a.KeyFile, "azure-key-file", "`FILE` with the account's key or connection string").
			Sets("azure.key_file").orEnv("STEWARD_AZURE_KEY_FILE").EmptyIsUnset(),
		String(&a.SASTokenFile, "azure-sas-token-file", "`FILE` with a SAS token or SAS URL").
			Sets("azure.sas_token_file").orEnv("STEWARD_AZURE_SAS_TOKEN_FILE").EmptyIsUnset(),
		String(&a.Identity, "azure-identity", "`KIND` of identity to log in with: workload or managed").
			Sets("azure.identity").orEnv("STEWARD_AZURE_IDENTITY").EmptyIsUnset(),
		String(&a.ClientID, "azure-client-id", "client `ID` of that identity").
			Sets("azure.client_id").orEnv("STEWARD_AZURE_CLIENT_ID").EmptyIsUnset())
	for _, f := range flags {
		f.in(Azure) // the pages of other commands have no room left on a screen
	}
	return flags
}

// checkAzureFlags refuses a flag that would be ignored. Besides the store, an argument such as that of --to
// or --from-file can be in Azure.
func (c *Call) checkAzureFlags(cfg *config.Config) error {
	named := append([]string{cfg.Store}, c.Arguments...)
	for f := range c.given {
		named = append(named, f.value.String())
	}
	inAzure := func(url string) bool { return store.AbilitiesOfURL(url).Settings == store.AzureBlock }
	showsThem := c.spec.fullName() == "steward config show" // as a hint about a copy's destination does
	if cfg.Store == "" || showsThem || slices.ContainsFunc(named, inAzure) {
		return nil
	}
	for _, f := range c.spec.accepted {
		if c.given[f] && strings.HasPrefix(f.field, "azure.") {
			return c.Usage("--%s needs an az:// store, not %s", f.Name(), cfg.Store)
		}
	}
	return nil
}
