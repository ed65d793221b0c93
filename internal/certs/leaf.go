package certs

import (
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

// ErrNoCA marks the errors of a search that has found no certificate authority.
var ErrNoCA = errors.New("no CA found")

const (
	// Validity is that of kubeadm's certificates.
	Validity = 365 * 24 * time.Hour
	// Backdating lets machines whose clocks are behind accept a new certificate.
	Backdating = time.Hour
)

// A Leaf describes the successor of a certificate.
type Leaf struct {
	Old        *x509.Certificate
	CommonName string
	Hosts      []string      // DNS names and IP addresses
	Validity   time.Duration // 0: a year
}

// LeafOf returns a successor with unchanged names.
func LeafOf(cert *x509.Certificate) Leaf {
	l := Leaf{Old: cert, CommonName: cert.Subject.CommonName, Hosts: slices.Clone(cert.DNSNames)}
	for _, ip := range cert.IPAddresses {
		l.Hosts = append(l.Hosts, ip.String())
	}
	return l
}

// SatisfiedBy reports whether a certificate has the leaf's key and names, and has not expired.
func (l Leaf) SatisfiedBy(cert *x509.Certificate, now time.Time) bool {
	have := LeafOf(cert)
	lacks := func(host string) bool {
		return !slices.Contains(have.Hosts, host) && cert.VerifyHostname(host) != nil
	}
	return slices.Equal(cert.RawSubjectPublicKeyInfo, l.Old.RawSubjectPublicKeyInfo) &&
		now.Before(cert.NotAfter) && have.CommonName == l.CommonName && !slices.ContainsFunc(l.Hosts, lacks)
}

// Issue returns the certificate. It has a random serial number, and does not outlive its authority.
func (l Leaf) Issue(ca *x509.Certificate, caKey crypto.Signer, now time.Time) (*x509.Certificate, error) {
	if !now.Before(ca.NotAfter) {
		return nil, fmt.Errorf("certificate authority %s has expired", ca.Subject)
	}
	t := l.template()
	t.NotBefore = now.Add(-Backdating)
	t.NotAfter = now.Add(min(cmp.Or(l.Validity, Validity), ca.NotAfter.Sub(now)))
	der, err := x509.CreateCertificate(rand.Reader, t, ca, l.Old.PublicKey, caKey)
	if err != nil {
		return nil, fmt.Errorf("issue a certificate for %s: %w", t.Subject, err)
	}
	return x509.ParseCertificate(der)
}

// usages identify the extensions keyUsage and extKeyUsage.
var usages = []asn1.ObjectIdentifier{{2, 5, 29, 15}, {2, 5, 29, 37}}

// Request returns a certificate signing request in PEM. key is the leaf's own.
func (l Leaf) Request(key crypto.Signer) ([]byte, error) {
	t := l.template()
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject: t.Subject, RawSubject: t.RawSubject, DNSNames: t.DNSNames, IPAddresses: t.IPAddresses,
		URIs: t.URIs, EmailAddresses: t.EmailAddresses, ExtraExtensions: t.ExtraExtensions,
	}, key)
	if err != nil {
		return nil, fmt.Errorf("request a certificate for %s: %w", t.Subject, err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), nil
}

func (l Leaf) template() *x509.Certificate {
	t := &x509.Certificate{
		Subject: l.Old.Subject, RawSubject: l.Old.RawSubject, URIs: l.Old.URIs,
		EmailAddresses: l.Old.EmailAddresses, BasicConstraintsValid: true,
		ExtraExtensions: slices.DeleteFunc(slices.Clone(l.Old.Extensions),
			func(e pkix.Extension) bool { return !slices.ContainsFunc(usages, e.Id.Equal) }),
	}
	if l.CommonName != t.Subject.CommonName {
		t.Subject.CommonName, t.RawSubject = l.CommonName, nil
	}
	for _, host := range l.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, host)
		}
	}
	return t
}

// PrivateKey returns the key in a block of PKCS #1, PKCS #8 or SEC 1; nil if it has none that can sign.
func PrivateKey(b *pem.Block) crypto.Signer {
	var key any
	var err error
	switch b.Type {
	case "PRIVATE KEY":
		key, err = x509.ParsePKCS8PrivateKey(b.Bytes)
	case "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(b.Bytes)
	case "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(b.Bytes)
	}
	if private, ok := key.(crypto.Signer); ok && err == nil {
		return private
	}
	return nil
}

// ErrRotated is why a machine refuses to move to the CA that has issued its certificates.
var ErrRotated = errors.New("nothing to rotate")
