package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/backup/store"
)

const (
	inAzure  = "store: az://backups/prod\n"
	sasToken = "sig=c2VjcmV0&sv=2022-11-02"
)

var accountKey = strings.Repeat("k", 85) + "Q=="

func TestAzureProblems(t *testing.T) {
	for text, want := range map[string]string{
		"store: az://prod.blob.core.windows.net/backups":                                                   "the account belongs in azure.account",
		"store: az://backups?" + sasToken:                                                                  "queries and fragments are not allowed",
		"store: /b\nazure: {account: prod}":                                                                "azure: not applicable",
		"store: /b\ncopies: [{store: 's3://b', azure: {account: prod}}]":                                   "copies[0].azure: not applicable",
		inAzure + "s3: {object_lock: {mode: governance, days: 1}}":                                         "s3.object_lock.mode: not applicable",
		inAzure + "s3: {kms_key: alias/a}":                                                                 "s3.kms_key: not applicable",
		inAzure + "azure: {account: 'AccountKey=" + accountKey + "'}":                                      "want the account's name",
		inAzure + "azure: {endpoint: 'https://a.example/?" + sasToken + "'}":                               "without a token",
		inAzure + "azure: {key_file: '" + accountKey + "'}":                                                "has the secret itself",
		inAzure + "azure: {sas_token_file: '" + sasToken + "'}":                                            "has the secret itself",
		inAzure + "azure: {key_file: key}":                                                                 "not an absolute path",
		inAzure + "azure: {key_file: /key, identity: managed}":                                             "cannot be combined with azure.key_file",
		inAzure + "azure: {identity: default}":                                                             "not one of workload, managed",
		inAzure + "azure: {client_id: c}":                                                                  "requires identity",
		inAzure + "azure: {identity: managed, endpoint: 'http://a.example'}":                               "requires an https endpoint",
		inAzure + "azure: {account: prod}":                                                                 "needs one of azure.key_file",
		inAzure + "azure: {identity: managed}":                                                             "needs azure.account",
		inAzure + "azure: {account: prod}\ncopies: [{store: 'az://backups/prod', azure: {account: prod}}]": "already the first store",
	} {
		c, err := resolve(t, text, Options{})
		if err == nil {
			_, err = c.StoreConfig()
		}
		if err == nil || !strings.Contains(err.Error(), want) || store.HoldsAzureSecret(err.Error()) {
			t.Errorf("%s\ngot %v, want %q and no secret", text, err, want)
		}
	}
}

// TestAzureLogins checks which login each store gets: a flag's, the file's, or else its own credential.
func TestAzureLogins(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"azure-key": accountKey, "copy-azure-sas-token": sasToken} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const (
		plain    = inAzure + "azure: {account: prod}\n"
		managed  = inAzure + "azure: {account: prod, identity: Managed, client_id: c}\n"
		withCopy = plain + "copies: [{store: 'az://backups/prod', azure: {account: other}}]"
	)
	byFlag := Flag{Name: "--azure-sas-token-file", Field: "azure.sas_token_file", Value: dir + "/copy-azure-sas-token"}
	for _, c := range []struct {
		text  string
		flags []Flag
		want  string
	}{
		{plain, nil, "prod " + accountKey},
		{managed, nil, "prod managedc"},
		{managed, []Flag{byFlag}, "prod " + sasToken},
		{withCopy, nil, "prod " + accountKey},
		{withCopy, []Flag{{Name: "--store", Field: "store", Value: "second"}}, "other " + sasToken},
		{
			"store: s3://b\ns3: {sse: AES256}", []Flag{
				byFlag,
				{Name: "--store", Field: "store", Value: "AZ://backups"},
				{Name: "--azure-account", Field: "azure.account", Value: "third"},
			}, "third " + sasToken,
		},
	} {
		cfg, err := resolve(t, c.text, Options{Flags: c.flags, LookupEnv: env(map[string]string{"CREDENTIALS_DIRECTORY": dir})})
		if err != nil {
			t.Fatal(err)
		}
		sc, err := cfg.StoreConfig()
		o := &sc.Azure
		got := o.Account + " " + o.Identity + o.ClientID
		if o.Secret != nil {
			got += *o.Secret
		}
		if err != nil || got != c.want {
			t.Errorf("%s with %v: got %q, %v; want %q", c.text, c.flags, got, err, c.want)
		}
	}
}

// TestAzureSecretOfAnotherMachine: it stands in for the file of a flag, and never for that of a copy.
func TestAzureSecretOfAnotherMachine(t *testing.T) {
	cfg, err := resolve(t, inAzure+"azure: {account: prod}\n"+
		"copies: [{store: 'az://backups', azure: {account: other, key_file: /none}}]", Options{
		Flags: []Flag{{Name: "--azure-key-file", Field: "azure.key_file", Value: "/none"}}, AzureSecret: accountKey,
	})
	if err != nil {
		t.Fatal(err)
	}
	if sc, err := cfg.StoreConfig(); err != nil || *sc.Azure.Secret != accountKey {
		t.Errorf("the store lacks the secret: %v", err)
	}
	if _, err := cfg.Copies[0].StoreConfig(); err == nil {
		t.Error("the copy has got the first store's secret")
	}
}
