package trust

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Key is an Ed25519 public key. As text it is "ed25519:" and the 44 characters of its base64.
type Key [ed25519.PublicKeySize]byte

const keyPrefix = "ed25519:"

// ParseKey is the inverse of Key.String.
func ParseKey(text string) (k Key, err error) {
	encoded, ok := strings.CutPrefix(text, keyPrefix)
	raw, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if !ok || err != nil || len(raw) != len(k) || Key(raw).String() != text {
		return Key{}, fmt.Errorf("public key %.80q: want ed25519: and 44 characters of base64", text)
	}
	return Key(raw), nil
}

// String returns the key's text.
func (k Key) String() string { return keyPrefix + base64.StdEncoding.EncodeToString(k[:]) }

// MarshalText returns the key's text.
func (k Key) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText parses the key's text.
func (k *Key) UnmarshalText(b []byte) (err error) {
	*k, err = ParseKey(string(b))
	return err
}

// KeyID identifies a key in the names of segments, which are too short for a whole key. Signatures are
// checked with the pinned key, so another key with the same ID is useless.
type KeyID [8]byte

// ID returns the first 8 bytes of the key's SHA-256.
func (k Key) ID() KeyID {
	sum := sha256.Sum256(k[:])
	return KeyID(sum[:8])
}

// Pin assigns a key to a host. As text it is one line: the host's name, a space, the key.
type Pin struct {
	Host string `json:"host"`
	Key  Key    `json:"key"`
}

// String returns the pin's line.
func (p Pin) String() string { return p.Host + " " + p.Key.String() }

// ParsePin is the inverse of Pin.String.
func ParsePin(line string) (Pin, error) {
	host, key, ok := strings.Cut(line, " ")
	if !ok {
		return Pin{}, errors.New(`want a host and its key: "m1 ed25519:..."`)
	}
	if err := ValidateHost(host); err != nil {
		return Pin{}, err
	}
	k, err := ParseKey(strings.TrimSpace(key))
	return Pin{Host: host, Key: k}, err
}

var hostName = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9._-]*[a-zA-Z0-9])?$`)

const hostNameMax = 253

// ValidateHost returns an error for an invalid host name.
func ValidateHost(name string) error {
	if len(name) > hostNameMax || !hostName.MatchString(name) {
		return fmt.Errorf("host name %.80q: want letters, digits, '.', '_' and '-'", name)
	}
	return nil
}

// Signature is a signature and its key. As text it is both with a space between them.
type Signature struct {
	Key   Key
	Bytes [ed25519.SignatureSize]byte
}

// String returns the signature's text.
func (s Signature) String() string {
	return s.Key.String() + " " + base64.StdEncoding.EncodeToString(s.Bytes[:])
}

// ParseSignature is the inverse of Signature.String.
func ParseSignature(text string) (Signature, error) {
	key, encoded, _ := strings.Cut(text, " ")
	k, err := ParseKey(key)
	if err != nil {
		return Signature{}, err
	}
	raw, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if err != nil || len(raw) != ed25519.SignatureSize || strings.ContainsAny(encoded, "\r\n") {
		return Signature{}, fmt.Errorf("signature %.80q: want 88 characters of base64", encoded)
	}
	return Signature{Key: k, Bytes: [ed25519.SignatureSize]byte(raw)}, nil
}

// Signer signs with a private key. It is safe for concurrent use.
type Signer struct{ private ed25519.PrivateKey }

// NewSigner returns the signer of a private key.
func NewSigner(private ed25519.PrivateKey) *Signer { return &Signer{private: private} }

// Key returns the public key.
func (s *Signer) Key() Key { return Key(s.private.Public().(ed25519.PublicKey)) }

// Sign signs a text.
func (s *Signer) Sign(text []byte) Signature {
	return Signature{Key: s.Key(), Bytes: [ed25519.SignatureSize]byte(ed25519.Sign(s.private, text))}
}
