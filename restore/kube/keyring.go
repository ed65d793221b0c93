package kube

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/host"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// KeyringOptions say where keys are searched, in this order.
type KeyringOptions struct {
	// Given are the keys that the user has passed; nil if none.
	Given *kit.Encryption
	// Root is the root directory of this machine; "" skips the machine.
	Root string
	// Repo has the node kits, which Identities decrypt; nil skips the kits.
	Repo       *repo.Repo
	Identities []age.Identity
	// Note reports where a key was found, and what could not be searched.
	Note func(format string, a ...any)
}

// A Keyring is a Decrypter. It is safe for concurrent use.
type Keyring struct {
	mu      sync.Mutex
	keys    *kit.Encryption // nil until the first ones are loaded
	pending []keyLocation
	note    func(format string, a ...any)
	warned  map[string]bool
}

// keyLocation may have keys, or lead to further locations.
type keyLocation struct {
	name string
	host string // one warning for all kits of a host is enough
	load func() (*kit.Encryption, error)
}

// ReadEncryptionConfig reads an EncryptionConfiguration. The file may be a pipe.
func ReadEncryptionConfig(name string) (*kit.Encryption, error) {
	text, err := input.ReadFile(name, input.MaxFile)
	if err != nil {
		return nil, err
	}
	return kit.ParseEncryption(name, text)
}

// NewKeyring returns a Keyring that reads from the repository until ctx ends.
func NewKeyring(ctx context.Context, o KeyringOptions) *Keyring {
	k := &Keyring{keys: o.Given, note: o.Note, warned: map[string]bool{}}
	if o.Root != "" {
		k.pending = append(k.pending, keyLocation{
			name: "this machine's API server",
			load: func() (*kit.Encryption, error) { return kit.EncryptionOn(host.Detect(o.Root)) },
		})
	}
	if o.Repo != nil {
		k.pending = append(k.pending, keyLocation{
			name: "the node kits",
			load: func() (*kit.Encryption, error) { return nil, k.queueKits(ctx, o) },
		})
	}
	return k
}

// queueKits adds all versions of all kits, the newest first: only an old one has a retired key.
func (k *Keyring) queueKits(ctx context.Context, o KeyringOptions) error {
	stored := kit.StoreOf(o.Repo.Documents())
	all, err := stored.All(ctx)
	slices.SortStableFunc(all, func(a, b *kit.Manifest) int { return b.Time().Compare(a.Time()) })
	for _, listed := range all {
		k.pending = append(k.pending, keyLocation{
			name: fmt.Sprintf("node kit %s of %s", listed.ID, listed.Host), host: listed.Host,
			load: func() (*kit.Encryption, error) { return keysOfKit(ctx, stored, listed, o.Identities) },
		})
	}
	return err
}

func keysOfKit(ctx context.Context, stored kit.Store, listed *kit.Manifest, ids []age.Identity) (
	*kit.Encryption, error,
) {
	content, err := ReadSignedKit(ctx, stored, listed, ids)
	if err != nil {
		return nil, err
	}
	return content.Encryption()
}

// ReadSignedKit returns the content of a listed node kit, if its host has signed it.
func ReadSignedKit(ctx context.Context, stored kit.Store, listed *kit.Manifest, ids []age.Identity,
) (*kit.Kit, error) {
	trusted, err := stored.Find(ctx, listed.Host, listed.ID) // checks the signature
	if err != nil {
		return nil, err
	}
	archive, err := stored.Open(ctx, trusted, ids)
	if err != nil {
		return nil, err
	}
	return kit.Read(archive)
}

// Open returns the plain text of the encrypted value of an etcd key.
func (k *Keyring) Open(key, value []byte) (plain []byte, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for from := ""; ; from = k.loadNext() {
		if err = kit.ErrNoKey; k.keys != nil {
			plain, err = k.keys.Open(key, value)
		}
		if err == nil && from != "" {
			k.note("using the encryption keys of %s", from)
		}
		if err == nil || len(k.pending) == 0 {
			return plain, err
		}
	}
}

// Secret returns the key with which Open has opened a value; nil if it has not.
func (k *Keyring) Secret(key, value []byte) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.keys == nil {
		return nil
	}
	return k.keys.Secret(key, value)
}

// loadNext adds the keys of the next location, and returns its name.
func (k *Keyring) loadNext() string {
	next := k.pending[0]
	k.pending = k.pending[1:]
	switch keys, err := next.load(); {
	case err != nil:
		if next.host == "" || !k.warned[next.host] {
			term.Warn(k.note, "cannot search %s for encryption keys: %v", next.name, err)
		}
		k.warned[next.host] = true
	case k.keys == nil:
		k.keys = keys
	case keys != nil:
		k.keys.Merge(keys)
	}
	return next.name
}
