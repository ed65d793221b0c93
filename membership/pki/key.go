package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"

	"etcd-steward/internal/fail"
)

// A KeyType is an algorithm with a key size.
type KeyType string

// The key types that etcd accepts.
const (
	P256    KeyType = "p256"
	P384    KeyType = "p384"
	P521    KeyType = "p521"
	RSA2048 KeyType = "rsa2048"
	RSA3072 KeyType = "rsa3072"
	RSA4096 KeyType = "rsa4096"
	Ed25519 KeyType = "ed25519"
)

var (
	curves  = map[KeyType]elliptic.Curve{P256: elliptic.P256(), P384: elliptic.P384(), P521: elliptic.P521()}
	rsaBits = map[KeyType]int{RSA2048: 2048, RSA3072: 3072, RSA4096: 4096}
)

// NewKey returns a new private key. The types "" and "ecdsa" mean P256, and "rsa" means RSA2048.
func NewKey(t KeyType) (crypto.Signer, error) {
	switch {
	case t == "" || t == "ecdsa":
		return NewKey(P256)
	case t == "rsa":
		return NewKey(RSA2048)
	case curves[t] != nil:
		return ecdsa.GenerateKey(curves[t], rand.Reader)
	case rsaBits[t] != 0:
		return rsa.GenerateKey(rand.Reader, rsaBits[t])
	case t == Ed25519:
		_, key, err := ed25519.GenerateKey(rand.Reader)
		return key, err
	}
	return nil, fail.New(fail.Usage, fmt.Errorf("unknown key type %q", t),
		"use p256, p384, p521, rsa2048, rsa3072, rsa4096 or ed25519")
}

// KeyTypeOf returns the type for the successor of a key. The algorithm is kept, because cipher lists depend
// on it. A weak or unusual size is rounded up, to at most 4096 bits.
func KeyTypeOf(key crypto.PublicKey) KeyType {
	switch key := key.(type) {
	case *rsa.PublicKey:
		for _, t := range []KeyType{RSA2048, RSA3072} {
			if key.N.BitLen() <= rsaBits[t] {
				return t
			}
		}
		return RSA4096
	case *ecdsa.PublicKey:
		for t, curve := range curves {
			if key.Curve == curve {
				return t
			}
		}
	case ed25519.PublicKey:
		return Ed25519
	}
	return P256
}

// HasKey reports whether a certificate is for a public key.
func HasKey(cert *x509.Certificate, key crypto.PublicKey) bool {
	own, ok := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	return ok && own.Equal(key)
}

func checkStrength(key crypto.PublicKey) error {
	switch key := key.(type) {
	case *rsa.PublicKey:
		if key.N.BitLen() < rsaBits[RSA2048] {
			return fmt.Errorf("RSA key of %d bits is too weak", key.N.BitLen())
		}
	case *ecdsa.PublicKey:
		if key.Curve == elliptic.P224() {
			return errors.New("curve P-224 is too weak")
		}
	}
	return nil
}
