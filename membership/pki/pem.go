package pki

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/internal/certs"
)

// ErrPassphrase is returned for a key that openssl has encrypted.
var ErrPassphrase = errors.New("private key is encrypted with a passphrase")

// pemBlocks returns the blocks whose type ends with suffix. Unlike etcd, it also reads a block that follows
// a byte order mark, or another block without a newline.
func pemBlocks(text []byte, suffix string) (all []*pem.Block, err error) {
	const begin = "-----BEGIN "
	for _, part := range bytes.Split(text, []byte(begin))[1:] {
		if kind, _, _ := bytes.Cut(part, []byte("-----")); !bytes.HasSuffix(kind, []byte(suffix)) {
			continue
		}
		b, _ := pem.Decode(append([]byte(begin), bytes.TrimSuffix(part, []byte("\uFEFF"))...))
		if b == nil {
			return nil, fmt.Errorf("%s %d is truncated or damaged", strings.ToLower(suffix), len(all)+1)
		}
		all = append(all, b)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("no %s in PEM format found", strings.ToLower(suffix))
	}
	return all, nil
}

// ParseKey returns the first private key of a PEM text: PKCS #1, PKCS #8 or SEC 1. No error quotes the text.
func ParseKey(text []byte) (crypto.Signer, error) {
	blocks, err := pemBlocks(text, "PRIVATE KEY")
	if err != nil {
		return nil, err
	}
	if blocks[0].Type == "ENCRYPTED PRIVATE KEY" || blocks[0].Headers["DEK-Info"] != "" {
		return nil, ErrPassphrase
	}
	if key := certs.PrivateKey(blocks[0]); key != nil {
		return key, nil
	}
	return nil, errors.New("private key is damaged, or is not RSA, ECDSA or Ed25519")
}

// EncodeKey returns a private key as PKCS #8 in PEM.
func EncodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode a private key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// ParseCertificates returns the certificates of a PEM text, at least one. It skips other blocks, and fails
// on a damaged certificate. It is more tolerant than etcd, so it cannot tell what etcd would load.
func ParseCertificates(text []byte) ([]*x509.Certificate, error) {
	blocks, err := pemBlocks(text, "CERTIFICATE")
	if err != nil {
		return nil, err
	}
	certs := make([]*x509.Certificate, len(blocks))
	for i, b := range blocks {
		if certs[i], err = x509.ParseCertificate(b.Bytes); err != nil {
			return nil, fmt.Errorf("certificate %d: %w", i+1, err)
		}
	}
	return certs, nil
}

// EncodeCertificates returns certificates in PEM.
func EncodeCertificates(certs ...*x509.Certificate) (text []byte) {
	for _, cert := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return text
}

// ParseRequest returns the only signing request of a PEM text. [Authority.Sign] checks its signature.
func ParseRequest(text []byte) (*x509.CertificateRequest, error) {
	blocks, err := pemBlocks(text, "CERTIFICATE REQUEST")
	if err != nil {
		return nil, err
	}
	if len(blocks) > 1 {
		return nil, fmt.Errorf("%d certificate requests found, want one", len(blocks))
	}
	csr, err := x509.ParseCertificateRequest(blocks[0].Bytes)
	if err != nil {
		return nil, fmt.Errorf("certificate request: %w", err)
	}
	return csr, nil
}

// EncodeRequest returns a signing request in PEM.
func EncodeRequest(csr *x509.CertificateRequest) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr.Raw})
}
