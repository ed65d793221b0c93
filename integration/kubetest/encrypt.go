package kubetest

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/nacl/secretbox"

	"etcd-steward/backup/kit"
)

// Encrypt returns a value as an API server encrypts it for an etcd key. The key of the encryption is written
// as PROVIDER:NAME, and its secret follows from that.
func Encrypt(with, key string, plain []byte) []byte {
	provider, name, _ := strings.Cut(with, ":")
	secret := sha256.Sum256([]byte(with))
	block, nonce := valueOf(aes.NewCipher(secret[:])), []byte(rand.Text())
	mark := fmt.Appendf(nil, "k8s:enc:%s:v1:%s:", provider, name)
	switch provider {
	case "aescbc":
		n := aes.BlockSize - len(plain)%aes.BlockSize
		text := slices.Concat(plain, bytes.Repeat([]byte{byte(n)}, n))
		cipher.NewCBCEncrypter(block, nonce[:16]).CryptBlocks(text, text)
		return slices.Concat(mark, nonce[:16], text)
	case "aesgcm":
		return valueOf(cipher.NewGCM(block)).Seal(append(mark, nonce[:12]...), nonce[:12], plain, []byte(key))
	case "secretbox":
		return secretbox.Seal(append(mark, nonce[:24]...), plain, (*[24]byte)(nonce), &secret)
	}
	panic("kubetest: unknown provider " + provider)
}

// EncryptionConfig returns an EncryptionConfiguration with keys of Encrypt. Secrets are written with the
// first one.
func EncryptionConfig(keys ...string) string {
	text := "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n" +
		"resources:\n- resources: [secrets]\n  providers:\n"
	for _, key := range keys {
		provider, name, _ := strings.Cut(key, ":")
		secret := sha256.Sum256([]byte(key))
		text += fmt.Sprintf("  - %s: {keys: [{name: %s, secret: %s}]}\n", provider, name,
			base64.StdEncoding.EncodeToString(secret[:]))
	}
	return text
}

// Keys returns a kube.Decrypter with keys of Encrypt.
func Keys(keys ...string) *kit.Encryption {
	return valueOf(kit.ParseEncryption("test", []byte(EncryptionConfig(keys...))))
}

// ApplyEncrypted is Apply with encryption at rest.
func (s *Store) ApplyEncrypted(with, documents string) {
	for _, u := range Parse(documents) {
		s.Put(Key(u), Encrypt(with, Key(u), Value(u)))
	}
}
