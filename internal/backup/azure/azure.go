// Package azure has the settings of a store in Azure Blob Storage, and reads its secrets. The store itself is
// in backup/store.
package azure

import (
	"cmp"
	"strings"
)

// The values of Settings.Identity.
const (
	Workload = "workload"
	Managed  = "managed"
)

// Settings are the configuration's block. Only one of KeyFile, SASTokenFile and Identity is set.
type Settings struct {
	Account, Endpoint     string
	KeyFile, SASTokenFile string
	Identity, ClientID    string
}

// ServiceURL returns the URL above the account's containers; "" without an account.
func (s Settings) ServiceURL() string {
	if s.Account == "" {
		return ""
	}
	return cmp.Or(strings.TrimRight(s.Endpoint, "/"), "https://"+s.Account+".blob.core.windows.net")
}

// SecretFile returns the file with the key or the token; "" for an identity.
func (s Settings) SecretFile() string { return cmp.Or(s.KeyFile, s.SASTokenFile) }

// Options are what opens a store.
type Options struct {
	Settings
	// Secret is the result of ReadSecret. Package fmt prints no value behind a pointer in a struct.
	Secret *string
}
