package envelope

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"

	"filippo.io/age"
)

const (
	headerSumSize = 16
	fileKeySize   = 16 // of age
)

type (
	headerSum [headerSumSize]byte
	fileKey   [fileKeySize]byte
)

// FileKeys open single encrypted objects. With them, a machine can read what another one has selected, and
// nothing else: neither other backups nor later ones. They are an age.Identity.
type FileKeys struct {
	identities []age.Identity // open further objects, whose keys are added

	mu   sync.Mutex
	keys map[headerSum]fileKey
}

// CollectFileKeys returns an identity that opens the same objects as others do, and keeps the key of each
// object that it has opened.
func CollectFileKeys(identities []age.Identity) *FileKeys {
	return &FileKeys{identities: identities, keys: map[headerSum]fileKey{}}
}

// ParseFileKeys reads what Bytes returned.
func ParseFileKeys(b []byte) (*FileKeys, error) {
	const size = headerSumSize + fileKeySize
	if len(b)%size != 0 {
		return nil, fmt.Errorf("keys of encrypted objects: %d bytes, want a multiple of %d", len(b), size)
	}
	k := CollectFileKeys(nil)
	for ; len(b) > 0; b = b[size:] {
		k.keys[headerSum(b[:headerSumSize])] = fileKey(b[headerSumSize:size])
	}
	return k, nil
}

// Bytes returns the keys: a secret.
func (k *FileKeys) Bytes() []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	var b bytes.Buffer
	for sum, key := range k.keys {
		b.Write(sum[:])
		b.Write(key[:])
	}
	return b.Bytes()
}

// Unwrap implements age.Identity.
func (k *FileKeys) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	sum := sumHeader(stanzas)
	k.mu.Lock()
	known, ok := k.keys[sum]
	k.mu.Unlock()
	if ok {
		return known[:], nil
	}
	for _, id := range k.identities {
		key, err := id.Unwrap(stanzas)
		if errors.Is(err, age.ErrIncorrectIdentity) {
			continue
		}
		if err == nil && len(key) == fileKeySize {
			k.mu.Lock()
			k.keys[sum] = fileKey(key)
			k.mu.Unlock()
		}
		return key, err
	}
	return nil, age.ErrIncorrectIdentity
}

// sumHeader identifies an object by the recipients' parts of its header, each of which has a random value.
func sumHeader(stanzas []*age.Stanza) headerSum {
	h := sha256.New()
	for _, s := range stanzas {
		h.Write(fmt.Appendf(nil, "%q %q %d\n", s.Type, s.Args, len(s.Body)))
		h.Write(s.Body)
	}
	return headerSum(h.Sum(nil)[:headerSumSize])
}
