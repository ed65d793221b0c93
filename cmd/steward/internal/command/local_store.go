package command

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// localOrigin stands in the place of a flag's name for the settings of the local store.
const localOrigin = "the local store"

// NoStore reports whether the user has configured no store. The session may use the local one.
func (s *Session) NoStore() bool {
	return s.Config.Store == "" ||
		slices.ContainsFunc(s.Sources.Flags, func(f config.Flag) bool { return f.Name == localOrigin })
}

func (c *Call) localStoreDir() string { return filepath.Join(c.StateDir(), "store") }

// UseLocalStore gives a session without a store a directory beside the journals, for plans that need only
// this machine. A configured store stays in use even if it is unreachable: it may have an open plan.
func (s *Session) UseLocalStore() error {
	if s.Config.Store != "" {
		return nil
	}
	dir, err := rootdir.MakeState(s.localStoreDir())
	if err != nil {
		return fail.Hint(fmt.Errorf("create the directory for plans: %w", err),
			"run it as root, or choose a --state-dir that no other user can change")
	}
	own := []config.Flag{{Name: localOrigin, Field: "store", Value: dir}}
	// Only this user can read the directory, and etcd's own data on this machine are not encrypted either.
	if e := s.Config.Encryption; len(e.Recipients) == 0 && e.RecipientsFile == "" {
		own = append(own, config.Flag{Name: localOrigin, Field: "encryption.none", Value: "true"})
	}
	s.Sources.Flags = slices.Concat(s.Sources.Flags, own)
	return s.Reconfigure()
}

// FindLocalStore is UseLocalStore if an earlier command has created that store.
func (s *Session) FindLocalStore() error {
	if _, err := os.Lstat(s.localStoreDir()); err == nil {
		return s.UseLocalStore()
	}
	return nil
}
