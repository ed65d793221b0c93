package kit

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/nacl/secretbox"
)

// Encryption has the keys with which a kit's API server reads what it has encrypted in etcd.
type Encryption struct {
	keys    map[string][]byte // by provider and name, as in the values
	checked map[string]bool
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
	e := &Encryption{keys: map[string][]byte{}, checked: map[string]bool{}}
	for _, flag := range encryptionFlags {
		for _, file := range k.filesOf("kube-apiserver", flag) {
			var c encryptionConfig
			if err := yaml.Unmarshal(k.content(file), &c); err != nil {
				return nil, fmt.Errorf("parse %s: %w", file, errors.New("not an EncryptionConfiguration"))
			}
			e.addKeys(&c)
		}
	}
	return e, nil
}

func (e *Encryption) addKeys(c *encryptionConfig) {
	for _, r := range c.Resources {
		for _, p := range r.Providers {
			for provider, settings := range p {
				for _, key := range settings.Keys {
					if secret, err := base64.StdEncoding.DecodeString(key.Secret); err == nil {
						e.keys[provider+":v1:"+key.Name] = secret
					}
				}
			}
		}
	}
}

// encryptedMark begins the values that an API server has encrypted. Provider, version and the key's name
// follow, each with a colon.
const encryptedMark = "k8s:enc:"

// Check decrypts an object of Kubernetes as it is in etcd, unless another one of the same type and with the
// same key was checked. It returns nil for an object in plain text.
func (e *Encryption) Check(key, value []byte) error {
	rest, encrypted := bytes.CutPrefix(value, []byte(encryptedMark))
	if !encrypted {
		return nil
	}
	parts := bytes.SplitN(rest, []byte(":"), 4)
	if len(parts) < 4 {
		return fmt.Errorf("%s is encrypted in an unknown way", key)
	}
	provider, name := string(parts[0]), string(bytes.Join(parts[:3], []byte(":")))
	if path := strings.Split(string(key), "/"); len(path) > 2 {
		name := name + " " + path[2]
		if len(path) > 4 && strings.Contains(path[2], ".") { // an API group, followed by the resource
			name += "/" + path[3]
		}
		if e.checked[name] {
			return nil
		}
		e.checked[name] = true
	}
	if provider == "kms" {
		return fmt.Errorf("%s is encrypted by the key management service %s, which must run first", key,
			parts[2])
	}
	secret, ok := e.keys[name]
	if !ok {
		return fmt.Errorf("%s is encrypted with the key %s of %s, which the kit does not have", key, parts[2],
			provider)
	}
	plain, err := decrypt(provider, secret, key, parts[3])
	// CBC has no authentication: a wrong key shows as garbage, which an object never begins with
	if err != nil || !bytes.HasPrefix(plain, []byte("k8s\x00")) && !bytes.HasPrefix(plain, []byte("{")) {
		return fmt.Errorf("%s cannot be decrypted with the kit's key %s of %s", key, parts[2], provider)
	}
	return nil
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
		return plain, nil
	}
	return nil, fmt.Errorf("unknown provider %s", provider)
}
