package setup

import (
	"path"

	"etcd-steward/cmd/internal/config"
)

// kitDropIn was written by release 0.6.0, whose units did not load Azure's secrets.
const kitDropIn = "/etc/systemd/system/steward-kit.service.d/50-setup.conf"

var azureCredentials = []string{config.AzureKeyCredential, config.AzureTokenCredential}

// AzureLogin is how the daemon reaches an az:// store.
type AzureLogin struct {
	config.Azure
	// Secret is the content of the key's or the token's file, which becomes a credential. It is nil for an
	// identity, and if the configuration keeps naming the file.
	Secret *string
}

// azureCredential returns the name of the credential that stands for a block's file; "" if it names none.
func azureCredential(a config.Azure) string {
	switch {
	case a.KeyFile != "":
		return config.AzureKeyCredential
	case a.SASTokenFile != "":
		return config.AzureTokenCredential
	}
	return ""
}

// files returns the credential, and sets aside the other one, which would contradict it.
func (l *AzureLogin) files() (files []File) {
	if l == nil || l.Secret == nil && l.Identity == "" {
		return nil
	}
	for _, name := range azureCredentials {
		f := Secret(path.Join(credentialsDir, name), nil)
		if name == azureCredential(l.Azure) {
			f.Content = []byte(*l.Secret + "\n")
		}
		files = append(files, f)
	}
	return files
}

func (e *editor) setAzure(l *AzureLogin) {
	if l == nil {
		e.removeField("azure")
		return
	}
	a := l.Azure
	if l.Secret != nil {
		a.KeyFile, a.SASTokenFile = "", ""
	}
	for _, f := range [][2]string{
		{"account", a.Account},
		{"endpoint", a.Endpoint},
		{"key_file", a.KeyFile},
		{"sas_token_file", a.SASTokenFile},
		{"identity", a.Identity},
		{"client_id", a.ClientID},
	} {
		if e.setValue(f[1], "azure", f[0]); f[1] == "" {
			e.removeField("azure", f[0])
		}
	}
}

// AzureSecret says what an empty machine needs to reach the store.
func AzureSecret(a config.Azure) string {
	switch {
	case a.Identity != "":
		return "a way to give new machines the " + a.Identity + " identity"
	case a.SASTokenFile != "":
		return "a SAS token for the container"
	}
	return "the key of the storage account " + a.Account
}

// InstallAzureSecret returns the command with which a machine gets that secret.
func InstallAzureSecret(a config.Azure) string {
	name := config.AzureKeyCredential
	if a.SASTokenFile != "" {
		name = config.AzureTokenCredential
	}
	return "install -D -m 600 FILE " + path.Join(credentialsDir, name)
}
