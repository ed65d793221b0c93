package store

import (
	"cmp"
	"strings"
)

// The values of AzureSettings.Identity.
const (
	AzureWorkloadIdentity = "workload"
	AzureManagedIdentity  = "managed"
)

// AzureSettings are the configuration's block. Only one of KeyFile, SASTokenFile and Identity is set.
type AzureSettings struct {
	Account, Endpoint     string
	KeyFile, SASTokenFile string
	Identity, ClientID    string
}

// ServiceURL returns the URL above the account's containers; "" without an account.
func (s AzureSettings) ServiceURL() string {
	if s.Account == "" {
		return ""
	}
	return cmp.Or(strings.TrimRight(s.Endpoint, "/"), "https://"+s.Account+".blob.core.windows.net")
}

// SecretFile returns the file with the key or the token; "" for an identity.
func (s AzureSettings) SecretFile() string { return cmp.Or(s.KeyFile, s.SASTokenFile) }

// AzureOptions are what opens a store.
type AzureOptions struct {
	AzureSettings
	// Secret is the result of ReadSecret. Package fmt prints no value behind a pointer in a struct.
	Secret *string
}
