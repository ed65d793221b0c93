// Package forge makes certificates with chosen faults for tests. It shares no code with the issuer that
// steward uses.
package forge

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"time"
)

// BOM is the byte order mark of UTF-8.
const BOM = "\xef\xbb\xbf"

// A Cert is a certificate with its key.
type Cert struct {
	*x509.Certificate
	Key    crypto.Signer
	Issuer *Cert // nil if it is self-signed
}

// An Edit changes a certificate before it is signed.
type Edit func(*Cert)

// Must returns v, and panics on an error: that is a mistake in the test.
func Must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// New returns a certificate that is valid for 100 days, for both uses and without SANs, unless edited.
func New(name string, issuer *Cert, edits ...Edit) *Cert {
	c := &Cert{Issuer: issuer, Key: Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	c.Certificate = &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	Days(-1, 100)(c)
	for _, edit := range edits {
		edit(c)
	}
	if issuer == nil {
		issuer = c
	}
	der := Must(x509.CreateCertificate(rand.Reader, c.Certificate, issuer.Certificate, c.Key.Public(),
		issuer.Key))
	c.Certificate = Must(x509.ParseCertificate(der))
	return c
}

// CA makes an authority.
func CA(c *Cert) {
	c.IsCA, c.BasicConstraintsValid, c.ExtKeyUsage = true, true, nil
	c.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
}

// Days sets the validity period in days from now. It ends half a day later, so that whole days are left.
func Days(from, to time.Duration) Edit {
	return func(c *Cert) {
		c.NotBefore, c.NotAfter = time.Now().Add(from*24*time.Hour), time.Now().Add((to*24+12)*time.Hour)
	}
}

// For replaces the SANs.
func For(hosts ...string) Edit {
	return func(c *Cert) {
		c.IPAddresses, c.DNSNames = nil, nil
		for _, h := range hosts {
			if ip := net.ParseIP(h); ip != nil {
				c.IPAddresses = append(c.IPAddresses, ip)
			} else {
				c.DNSNames = append(c.DNSNames, h)
			}
		}
	}
}

// Usages replaces the extended key usages.
func Usages(usages ...x509.ExtKeyUsage) Edit { return func(c *Cert) { c.ExtKeyUsage = usages } }

// WithKey replaces the key.
func WithKey(key crypto.Signer) Edit { return func(c *Cert) { c.Key = key } }

// Block returns a PEM block.
func Block(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

// PEM returns the certificate.
func (c *Cert) PEM() string { return Block("CERTIFICATE", c.Raw) }

// KeyPEM returns the key in PKCS #8.
func (c *Cert) KeyPEM() string { return Block("PRIVATE KEY", Must(x509.MarshalPKCS8PrivateKey(c.Key))) }

// EncryptedKeyPEM returns the key under a passphrase.
func (c *Cert) EncryptedKeyPEM() string {
	der := Must(x509.MarshalPKCS8PrivateKey(c.Key))
	//nolint:staticcheck // such files exist
	block := Must(x509.EncryptPEMBlock(rand.Reader, "PRIVATE KEY", der, []byte("secret"),
		x509.PEMCipherAES128))
	return string(pem.EncodeToMemory(block))
}

// Revoke returns a CRL of the authority in DER.
func (c *Cert) Revoke(certs ...*Cert) []byte {
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now()}
	for _, revoked := range certs {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: revoked.SerialNumber, RevocationTime: time.Now()})
	}
	return Must(x509.CreateRevocationList(rand.Reader, list, c.Certificate, c.Key))
}
