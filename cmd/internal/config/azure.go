package config

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
)

// Azure configures access to an az:// store. It takes one of a key, a token and an identity.
type Azure struct {
	// The storage account's name. Required for Azure.
	Account string `yaml:"account"`
	// The blob service's URL. Default: `https://ACCOUNT.blob.core.windows.net`.
	Endpoint string `yaml:"endpoint"`
	// The account's key, or a connection string with it.
	KeyFile string `yaml:"key_file"`
	// A SAS token or SAS URL, instead of a key.
	SASTokenFile string `yaml:"sas_token_file"`
	// `workload` or `managed`, instead of a key.
	Identity string `yaml:"identity"`
	// The identity's client ID. Default: that of the pod or the machine.
	ClientID string `yaml:"client_id"`
}

// The credentials that stand for azure.key_file and azure.sas_token_file.
const (
	AzureKeyCredential   = "azure-key"
	AzureTokenCredential = "azure-sas-token" //nolint:gosec // a name
)

var (
	accountName = regexp.MustCompile(`^[a-z0-9]{3,24}$`)
	// azureLogins are the fields that exclude each other.
	azureLogins = []string{"key_file", "sas_token_file", "identity"}
)

// Server returns the URL of the store's server; "" for a directory and for AWS.
func (c stores) Server() string { return serverOf(c.Store, c.S3, c.Azure) }

// Server is that of the copy.
func (cp *Copy) Server() string { return serverOf(cp.Store, cp.S3, cp.Azure) }

func serverOf(url string, s3 S3, a Azure) string {
	if store.AbilitiesOfURL(url).Settings == store.AzureBlock {
		return store.AzureSettings(a).ServiceURL()
	}
	return s3.Endpoint
}

// Flags returns the flags that lead to the account. The paths of secrets are this machine's, and are omitted.
func (a Azure) Flags() (words []string) {
	for _, f := range [][2]string{
		{"--azure-account", a.Account},
		{"--azure-endpoint", a.Endpoint},
		{"--azure-identity", a.Identity},
		{"--azure-client-id", a.ClientID},
	} {
		if f[1] != "" {
			words = append(words, f[:]...)
		}
	}
	return words
}

func (a Azure) secretFiles(at string) []secretFile {
	return []secretFile{
		{field: at + ".key_file", path: a.KeyFile}, {field: at + ".sas_token_file", path: a.SASTokenFile},
	}
}

// azureConfig returns the configuration of an az:// store with the block at a path. It reads the secret.
func (c *Config) azureConfig(url string, a Azure, at string) (store.Config, error) {
	sc, o := store.Config{URL: url}, store.AzureOptions{AzureSettings: store.AzureSettings(a)}
	if err := store.CheckURL(url); err != nil { // an argument's is unchecked, and may have a token
		return sc, fail.New(fail.Usage, err, "")
	}
	var missing []error
	if a.Account == "" {
		missing = append(missing, fmt.Errorf("%s needs %s.account", url, at))
	}
	if o.SecretFile() == "" && a.Identity == "" {
		missing = append(missing, fmt.Errorf("%s needs one of %s.key_file, sas_token_file and identity", url, at))
	}
	if missing != nil {
		advice := "pass --azure-account, and --azure-key-file, --azure-sas-token-file or --azure-identity; " +
			"root also reads " + path.Join(credentialsDir, AzureKeyCredential) + " or " + AzureTokenCredential
		if at != "azure" {
			advice = "a copy inherits nothing from the first store: see docs/backup/azure.md"
		}
		return sc, fail.New(fail.Usage, errors.Join(missing...), advice)
	}
	for _, f := range a.secretFiles(at) {
		if f.path == "" {
			continue
		}
		secret, err := o.ParseSecret(string(c.azureSecret))
		if c.azureSecret == "" || c.origin(f.field).Kind != originFlag {
			if err := c.checkSecret(f); err != nil {
				return sc, err
			}
			secret, err = o.ReadSecret()
		}
		if err != nil {
			return sc, c.fileError(f.field, err)
		}
		o.Secret = &secret
	}
	sc.Azure = o
	return sc, nil
}

// settleAzure lets a login of a flag or a variable replace that of the file.
func (r *resolver) settleAzure(at string, a *Azure) {
	inFile := func(name string) bool { return r.origin(join(at, name)).Kind == originFile }
	passed := func(name string) bool { return r.given(join(at, name)) && !inFile(name) }
	if !slices.ContainsFunc(azureLogins, passed) {
		return
	}
	replaced := map[string]*string{"key_file": &a.KeyFile, "sas_token_file": &a.SASTokenFile, "identity": &a.Identity}
	if inFile("identity") {
		replaced["client_id"] = &a.ClientID
	}
	for name, value := range replaced {
		if inFile(name) {
			*value = ""
			r.forget(join(at, name))
		}
	}
}

// azureBlocksWithoutLogin returns the paths of the blocks that a credential may complete.
func (r *resolver) azureBlocksWithoutLogin() (blocks []string) {
	consider := func(at, url string, a Azure) {
		if store.AbilitiesOfURL(url).Settings == store.AzureBlock && a.KeyFile+a.SASTokenFile+a.Identity == "" {
			blocks = append(blocks, at)
		}
	}
	consider("azure", r.Store, r.Azure)
	for _, cp := range r.Copies {
		consider(cp.at+".azure", cp.Store, cp.Azure)
	}
	return blocks
}

// checkAzure leaves a missing account or login to azureConfig, since a recovery card has no secret.
func (c *checker) checkAzure(at string, a Azure) {
	if a.Account != "" && !accountName.MatchString(a.Account) { // which may be a whole connection string
		c.reject(at+".account", "want the account's name: 3 to 24 of a-z and 0-9")
	}
	if a.Endpoint != "" && store.CheckEndpoint(a.Endpoint) != nil {
		c.reject(at+".endpoint", "want a URL such as https://ACCOUNT.blob.core.windows.net, without a token")
	}
	var logins []string
	for i, value := range []string{a.KeyFile, a.SASTokenFile, a.Identity} {
		if field := join(at, azureLogins[i]); store.HoldsAzureSecret(value) {
			c.reject(field, "has the secret itself: save that in a file, and name the file")
			return
		} else if value != "" {
			logins = append(logins, field)
		}
	}
	switch {
	case len(logins) > 1 && a.Identity != "": // checkLogin compares the files
		c.reject(at+".identity", "cannot be combined with %s (%s)", logins[0], c.origin(logins[0]))
	case a.Identity == "" && a.ClientID != "":
		c.reject(at+".client_id", "requires identity")
	case a.Identity != "" && strings.HasPrefix(a.Endpoint, "http:"):
		c.reject(at+".identity", "requires an https endpoint")
	case a.Identity != "":
		c.checkWord(at+".identity", a.Identity, store.AzureWorkloadIdentity, store.AzureManagedIdentity)
	}
}

// rejectS3 names the settings that an Azure store would ignore, such as a lock that somebody relies on.
func (c *checker) rejectS3(at, url string) {
	for _, field := range slices.Sorted(maps.Keys(c.origins)) {
		isBlock := field == at+".object_lock"
		if strings.HasPrefix(field, at+".") && !isBlock && c.given(field) && c.origin(field).Kind != originCredential {
			c.reject(field, "not applicable: the store %s is in Azure", url)
		}
	}
}
