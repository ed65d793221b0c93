package kit

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/nacl/secretbox"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// Encryption has the keys with which an API server reads what it has encrypted in etcd.
type Encryption struct {
	owner   string              // as errors call it
	keys    map[string][][]byte // by provider and name, as in the values; resources can reuse a name
	checked map[string]bool
	omitted bool // the keys are kept elsewhere on purpose
}

func newEncryption(owner string) *Encryption {
	return &Encryption{owner: owner, keys: map[string][][]byte{}, checked: map[string]bool{}}
}

// encryptionFlags name the API server's EncryptionConfiguration.
var encryptionFlags = []string{"encryption-provider-config", "experimental-encryption-provider-config"}

// encryptionConfig has the fields of an EncryptionConfiguration that matter here.
type encryptionConfig struct {
	Resources []struct {
		Providers []map[string]struct {
			Keys []struct {
				Name   string `yaml:"name"`
				Secret string `yaml:"secret"`
			} `yaml:"keys"`
		} `yaml:"providers"`
	} `yaml:"resources"`
}

// Encryption reads the keys of all API servers in the kit.
func (k *Kit) Encryption() (*Encryption, error) {
	e := newEncryption("the kit")
	e.omitted = k.withholdsSecrets()
	for _, flag := range encryptionFlags {
		for _, file := range k.filesOf("kube-apiserver", flag) {
			if err := e.addKeys(file, k.content(file)); err != nil {
				return nil, err
			}
		}
	}
	return e, nil
}

// EncryptionOn reads the keys of all API servers of a machine.
func EncryptionOn(m *host.Machine) (*Encryption, error) {
	e := newEncryption("this API server")
	_, files := m.ServerFiles()
	for _, file := range files {
		text, err := m.Tree().Read(file)
		if err == nil {
			err = e.addKeys(file, text)
		}
		if err != nil && !conf.IsMissing(err) {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
	}
	for _, w := range m.Part("kube-apiserver") {
		for _, flag := range encryptionFlags {
			s := w.Settings[flag]
			if w.Unclear != nil || s.Unclear != "" {
				return nil, fmt.Errorf("cannot determine --%s of %s", flag, w.Label())
			}
			if s.Value == "" {
				continue
			}
			file, err := w.HostPath(s.Value)
			if err != nil {
				return nil, err
			}
			text, err := m.Tree().Read(file)
			if err == nil {
				err = e.addKeys(file, text)
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return e, nil
}

// ParseEncryption reads the keys of an EncryptionConfiguration. It fails if the text configures nothing.
func ParseEncryption(file string, text []byte) (*Encryption, error) {
	e := newEncryption(file)
	var c encryptionConfig
	if yaml.Unmarshal(text, &c) != nil || len(c.Resources) == 0 {
		return nil, fmt.Errorf("parse %s: not an EncryptionConfiguration", file)
	}
	return e, e.addKeys(file, text)
}

// Merge adds the keys of other that e does not have.
func (e *Encryption) Merge(other *Encryption) {
	for name, secrets := range other.keys {
		for _, secret := range secrets {
			if !slices.ContainsFunc(e.keys[name], func(s []byte) bool { return bytes.Equal(s, secret) }) {
				e.keys[name] = append(e.keys[name], secret)
			}
		}
	}
}

func (e *Encryption) addKeys(file string, text []byte) error {
	var c encryptionConfig
	if yaml.Unmarshal(text, &c) != nil { // its error could quote a key
		return fmt.Errorf("parse %s: not an EncryptionConfiguration", file)
	}
	for _, r := range c.Resources {
		for _, p := range r.Providers {
			for provider, settings := range p {
				for _, key := range settings.Keys {
					if secret, err := base64.StdEncoding.DecodeString(key.Secret); err == nil {
						name := provider + ":v1:" + key.Name
						e.keys[name] = append(e.keys[name], secret)
					}
				}
			}
		}
	}
	return nil
}

// encryptedMark begins the values that an API server has encrypted. Provider, version and the key's name
// follow, each with a colon.
const encryptedMark = "k8s:enc:"

// splitEncrypted returns provider, version, the key's name and the ciphertext; nil for plain text.
func splitEncrypted(value []byte) [][]byte {
	rest, encrypted := bytes.CutPrefix(value, []byte(encryptedMark))
	if !encrypted {
		return nil
	}
	return bytes.SplitN(rest, []byte(":"), 4)
}

// Check is Decrypt for the first object of each type and key. It also reports key management services.
func (e *Encryption) Check(key, value []byte) error {
	if e.omitted {
		return nil
	}
	parts := splitEncrypted(value)
	if len(parts) < 4 {
		return e.Decrypt(key, value)
	}
	if path := strings.Split(string(key), "/"); len(path) > 2 {
		name := string(bytes.Join(parts[:3], []byte(":"))) + " " + path[2]
		if len(path) > 4 && strings.Contains(path[2], ".") { // an API group, followed by the resource
			name += "/" + path[3]
		}
		if e.checked[name] {
			return nil
		}
		e.checked[name] = true
	}
	if string(parts[0]) == "kms" {
		return fmt.Errorf("%s is encrypted by the key management service %s, which must run first", key,
			parts[2])
	}
	return e.Decrypt(key, value)
}

// Decrypt returns an error if no key decrypts an object of Kubernetes as it is in etcd. It returns nil for
// plain text, and for an object that only a key management service can decrypt.
func (e *Encryption) Decrypt(key, value []byte) error {
	parts := splitEncrypted(value)
	switch {
	case parts == nil:
		return nil
	case len(parts) < 4:
		return fmt.Errorf("%s is encrypted in an unknown way", key)
	case string(parts[0]) == "kms":
		return nil
	}
	switch _, err := e.Open(key, value); {
	case errors.Is(err, ErrNoKey):
		return fmt.Errorf("%s is encrypted with the key %s of %s, which %s does not have", key, parts[2],
			parts[0], e.owner)
	case err != nil:
		return fmt.Errorf("%s cannot be decrypted with %s's key %s of %s", key, e.owner, parts[2], parts[0])
	}
	return nil
}

// EncryptedWith returns the provider of an encrypted value, and the name of its key or of its key management
// service. Both are empty for other values.
func EncryptedWith(value []byte) (provider, name string) {
	if parts := splitEncrypted(value); len(parts) == 4 && len(parts[0]) > 0 {
		return string(parts[0]), string(parts[2])
	}
	return "", ""
}

// ErrNoKey is returned if no key has the provider and the name that a value asks for.
var ErrNoKey = errors.New("key not found")

// Open returns the plain text of the encrypted value of an etcd key.
func (e *Encryption) Open(key, value []byte) ([]byte, error) {
	plain, _, err := e.tryKeys(key, value)
	return plain, err
}

// Secret returns the key that opens a value; nil if none does.
func (e *Encryption) Secret(key, value []byte) []byte {
	_, secret, _ := e.tryKeys(key, value)
	return secret
}

func (e *Encryption) tryKeys(key, value []byte) (plain, secret []byte, err error) {
	parts := splitEncrypted(value)
	if len(parts) < 4 {
		return nil, nil, ErrNoKey
	}
	failure := ErrNoKey
	for _, secret := range e.keys[string(bytes.Join(parts[:3], []byte(":")))] {
		if plain, err := decrypt(string(parts[0]), secret, key, parts[3]); err == nil && isObject(plain) {
			return plain, secret, nil
		}
		failure = errDecrypt
	}
	return nil, nil, failure
}

// isObject reports whether a text begins as Kubernetes' protobuf, JSON or CBOR does. CBC has no
// authentication: a wrong key shows only as garbage.
func isObject(plain []byte) bool {
	return slices.ContainsFunc([]string{"k8s\x00", `{"`, "\xd9\xd9\xf7"},
		func(mark string) bool { return bytes.HasPrefix(plain, []byte(mark)) })
}

var errDecrypt = errors.New("wrong key")

// decrypt opens a value as the API server does. The key of the object is authenticated by aesgcm.
func decrypt(provider string, secret, key, data []byte) ([]byte, error) {
	if provider == "secretbox" {
		if len(secret) != 32 || len(data) < 24 {
			return nil, errDecrypt
		}
		plain, ok := secretbox.Open(nil, data[24:], (*[24]byte)(data[:24]), (*[32]byte)(secret))
		if !ok {
			return nil, errDecrypt
		}
		return plain, nil
	}
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	switch provider {
	case "aesgcm":
		gcm, err := cipher.NewGCM(block)
		if err != nil || len(data) < gcm.NonceSize() {
			return nil, errDecrypt
		}
		return gcm.Open(nil, data[:gcm.NonceSize()], data[gcm.NonceSize():], key)
	case "aescbc":
		if len(data) < 2*aes.BlockSize || len(data)%aes.BlockSize != 0 {
			return nil, errDecrypt
		}
		plain := make([]byte, len(data)-aes.BlockSize)
		cipher.NewCBCDecrypter(block, data[:aes.BlockSize]).CryptBlocks(plain, data[aes.BlockSize:])
		return trimPadding(plain)
	}
	return nil, fmt.Errorf("unknown provider %s", provider)
}

// trimPadding removes the padding of PKCS #7 from at least one block.
func trimPadding(padded []byte) ([]byte, error) {
	n := padded[len(padded)-1]
	plain, ok := bytes.CutSuffix(padded, bytes.Repeat([]byte{n}, int(n)))
	if !ok || n == 0 || n > aes.BlockSize {
		return nil, errDecrypt
	}
	return plain, nil
}

// EncryptsLike reports whether the API servers of the kit and of a machine have the same encryption
// configuration, apart from its layout. It is also true if either has no API server.
func (k *Kit) EncryptsLike(m *host.Machine) bool {
	const program = "kube-apiserver"
	if len(m.Part(program)) == 0 ||
		!slices.ContainsFunc(k.Uses, func(u Use) bool { return u.Program == program }) {
		return true
	}
	var inKit, onMachine any
	for _, flag := range encryptionFlags {
		for _, file := range k.filesOf(program, flag) {
			inKit = withoutLayout(k.content(file))
		}
		for _, w := range m.Part(program) {
			if name := w.Settings[flag].Value; name != "" {
				file, _ := w.HostPath(name)
				text, _ := m.Tree().Read(file) // a file that cannot be read equals none that has keys
				onMachine = withoutLayout(text)
			}
		}
	}
	return reflect.DeepEqual(inKit, onMachine)
}

// withoutLayout returns the values in a YAML document; the text itself if it cannot be parsed.
func withoutLayout(text []byte) (v any) {
	if yaml.Unmarshal(text, &v) != nil {
		return text
	}
	return v
}
