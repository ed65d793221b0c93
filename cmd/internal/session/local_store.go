package session

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"etcd-steward/backup/envelope"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// localOrigin stands in the place of a flag's name for the settings of the local store.
const localOrigin = "the local store"

// plainByDefault lets a person without any key have a backup. etcd's own data beside it are plain too.
var plainByDefault = config.Flag{Name: localOrigin, Field: "encryption.none", Value: "true"}

// EncryptLocally comes before a backup without a store. Unless the person has chosen, it encrypts to their
// identity. Reading that is left until now, since a resume or a rollback needs none.
func (s *Session) EncryptLocally() {
	if !slices.Contains(s.Sources.Flags, plainByDefault) {
		return
	}
	if keys := s.OwnRecipients(); keys != nil {
		s.Config.Encryption.None, s.Config.Encryption.Recipients = false, keys
	}
}

// OwnRecipients returns the public keys of the person's identities, as far as age can combine them.
func (s *Session) OwnRecipients() (keys []string) {
	ids, err := s.Identities()
	if err != nil {
		s.Warn("not encrypted to the identity: %v", err)
	}
	s.TypedIdentities = ids // a pipe cannot be read again
	all := slices.Clone(s.Person.Recipients)
	for _, id := range ids {
		all = append(all, PublicKeyOf(id))
	}
	for _, key := range all {
		if _, unfit := envelope.ParseRecipients(append(keys, key)); unfit == nil {
			keys = append(keys, key)
		}
	}
	return keys
}

// NoStore reports whether the user has configured no store. The session may use the local one.
func (s *Session) NoStore() bool {
	return s.Config.Store == "" ||
		slices.ContainsFunc(s.Sources.Flags, func(f config.Flag) bool { return f.Name == localOrigin })
}

// LocalStoreDir returns the directory of the local store, which need not exist.
func (s *Session) LocalStoreDir() string { return filepath.Join(s.StateDir(), "store") }

// UseLocalStore gives a session without a store a directory beside the journals, for plans that need only
// this machine. A configured store stays in use even if it is unreachable: it may have an open plan.
func (s *Session) UseLocalStore() error {
	if s.Config.Store != "" {
		return nil
	}
	dir, err := rootdir.MakeState(s.LocalStoreDir())
	if err != nil {
		return fail.Hint(fmt.Errorf("create the directory for plans: %w", err),
			"run it as root, or choose a --state-dir that no other user can change")
	}
	own := []config.Flag{{Name: localOrigin, Field: "store", Value: dir}}
	if s.Config.Encryption.IsUnchosen() {
		own = append(own, plainByDefault)
	}
	s.Sources.Flags = slices.Concat(s.Sources.Flags, own)
	return s.Reconfigure()
}

// FindLocalStore is UseLocalStore if an earlier command has created that store.
func (s *Session) FindLocalStore() error {
	if _, err := os.Lstat(s.LocalStoreDir()); err == nil {
		return s.UseLocalStore()
	}
	return nil
}
