package kit

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"strings"

	"etcd-steward/internal/certs"
)

// maxBlocks bounds how many PEM blocks of one file are read. The bundle of a distribution has about 150.
const maxBlocks = 1024

// Certificates returns the certificates in a PEM file. It ignores what it cannot parse.
func Certificates(text []byte) (all []*x509.Certificate) {
	eachBlock(text, func(b *pem.Block) {
		if b.Type != "CERTIFICATE" {
			return
		}
		if cert, err := x509.ParseCertificate(b.Bytes); err == nil {
			all = append(all, cert)
		}
	})
	return all
}

// PublicKeys returns the public keys of the private and public keys in a PEM file, as a certificate's
// RawSubjectPublicKeyInfo has them.
func PublicKeys(text []byte) (all []string) {
	eachBlock(text, func(b *pem.Block) {
		if public := publicKey(b); public != nil {
			if der, err := x509.MarshalPKIXPublicKey(public); err == nil {
				all = append(all, string(der))
			}
		}
	})
	return all
}

// hasPrivateKey reports whether a PEM file has a private key.
func hasPrivateKey(text []byte) (found bool) {
	eachBlock(text, func(b *pem.Block) { found = found || strings.HasSuffix(b.Type, "PRIVATE KEY") })
	return found
}

func publicKey(b *pem.Block) crypto.PublicKey {
	switch b.Type {
	case "PUBLIC KEY":
		if key, err := x509.ParsePKIXPublicKey(b.Bytes); err == nil {
			return key
		}
	case "RSA PUBLIC KEY":
		if key, err := x509.ParsePKCS1PublicKey(b.Bytes); err == nil {
			return key
		}
	}
	if key := certs.PrivateKey(b); key != nil {
		return key.Public()
	}
	return nil
}

func eachBlock(text []byte, f func(*pem.Block)) {
	for range maxBlocks {
		var b *pem.Block
		if b, text = pem.Decode(text); b == nil {
			return
		}
		f(b)
	}
}
