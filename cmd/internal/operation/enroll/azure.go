package enroll

import (
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/setup"
)

// findAzureLogin chooses the daemon's login. A secret becomes a credential, unless the configuration names
// its file.
func (u *setupRun) findAzureLogin() error {
	if (u.options.Keys != config.S3Keys{}) {
		return u.Usage("--s3-keys-file does not apply to %s: use --azure-key-file", u.Config.Store)
	}
	sc, err := u.Config.StoreConfig()
	if err != nil {
		return err
	}
	u.answers.Azure = &setup.AzureLogin{Azure: u.Config.Azure}
	named := func(field string) bool { return strings.HasPrefix(u.originOf(field), config.DefaultPath) }
	if !named("azure.key_file") && !named("azure.sas_token_file") {
		u.answers.Azure.Secret = sc.Azure.Secret
	}
	if u.Config.Azure.SASTokenFile != "" {
		u.Note("%s", describeToken(*sc.Azure.Secret))
	}
	return nil
}

func describeToken(token string) string {
	if _, end := store.SASValidity(token); !end.IsZero() {
		return "the SAS token expires at " + end.Format(time.RFC3339) + ", and backups stop then (docs/backup/azure.md)"
	}
	return "the SAS token has no date: steward cannot warn before its stored access policy expires"
}

// azureJoinFlags returns the flags with which another master reaches the store. It needs a copy of the file.
func (u *setupRun) azureJoinFlags() []string {
	l := u.answers.Azure
	if l == nil {
		return nil
	}
	words := l.Flags()
	for _, f := range [][2]string{{"--azure-key-file", l.KeyFile}, {"--azure-sas-token-file", l.SASTokenFile}} {
		if abs, err := filepath.Abs(f[1]); f[1] != "" && err == nil {
			words = append(words, f[0], abs)
		}
	}
	return words
}
