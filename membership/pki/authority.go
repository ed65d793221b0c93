package pki

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

const authorityValidity = 10 * certs.Validity

// An Authority is a CA.
type Authority struct {
	Cert *x509.Certificate
	// Chain has the CAs above Cert as far as they are known, its issuer first.
	Chain []*x509.Certificate
	// Key is nil if the CA signs elsewhere.
	Key crypto.Signer
}

// NewAuthority returns a root CA that can sign only leaf certificates. A validity of 0 means ten years.
func NewAuthority(name string, t KeyType, now time.Time, validity time.Duration) (*Authority, error) {
	key, err := NewKey(t)
	if err != nil {
		return nil, err
	}
	return selfSign(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
	}, key, now, validity)
}

// Renew returns a root CA with new dates, and the same key, subject and constraints. Certificates of either
// verify against the other. A validity of 0 means ten years.
func (a *Authority) Renew(now time.Time, validity time.Duration) (*Authority, error) {
	if err := a.requireKey(); err != nil {
		return nil, err
	}
	if !isRoot(a.Cert) {
		return nil, fail.Refused(fmt.Errorf("CA %q is an intermediate, which only its issuer %q can renew",
			a.Cert.Subject.CommonName, a.Cert.Issuer.CommonName),
			"have the issuer sign it again for the same key, and pass the result with --ca")
	}
	return selfSign(&x509.Certificate{
		Subject: a.Cert.Subject, RawSubject: a.Cert.RawSubject,
		// The authority key identifier can name the old serial number.
		ExtraExtensions: slices.DeleteFunc(slices.Clone(a.Cert.Extensions),
			func(e pkix.Extension) bool { return e.Id.Equal(oidAuthorityKeyID) }),
	}, a.Key, now, validity)
}

func selfSign(t *x509.Certificate, key crypto.Signer, now time.Time, d time.Duration) (*Authority, error) {
	t.IsCA, t.BasicConstraintsValid = true, true
	t.NotBefore, t.NotAfter = now.Add(-certs.Backdating), now.Add(cmp.Or(d, authorityValidity))
	a := &Authority{Key: key}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err == nil {
		a.Cert, err = x509.ParseCertificate(der)
	}
	if err != nil {
		return nil, fmt.Errorf("create CA %q: %w", t.Subject.CommonName, err)
	}
	return a, nil
}

// isRoot does not check the signature, which is SHA-1 in old roots that etcd still accepts.
func isRoot(cert *x509.Certificate) bool {
	return bytes.Equal(cert.RawSubject, cert.RawIssuer) &&
		(len(cert.AuthorityKeyId) == 0 || bytes.Equal(cert.AuthorityKeyId, cert.SubjectKeyId))
}

// Anchor returns the certificate for trust bundles. For an intermediate it is not the root: etcd would admit
// the holder of any certificate below that root. An existing bundle may have the root: see TrustedBy.
func (a *Authority) Anchor() *x509.Certificate { return a.Cert }

// Certificates returns Cert, followed by Chain.
func (a *Authority) Certificates() []*x509.Certificate {
	return append([]*x509.Certificate{a.Cert}, a.Chain...)
}

// TrustedBy reports whether a bundle has this CA, a renewal of it, or a CA above it. Dates do not count.
func (a *Authority) TrustedBy(bundle []*x509.Certificate) bool {
	for _, own := range a.Certificates() {
		for _, ca := range bundle {
			if bytes.Equal(own.RawSubject, ca.RawSubject) && HasKey(ca, own.PublicKey) || issuedBy(own, ca) {
				return true
			}
		}
	}
	return false
}

// Issued reports whether this CA has signed a certificate itself. Dates do not count.
func (a *Authority) Issued(cert *x509.Certificate) bool { return issuedBy(cert, a.Cert) }

// issuedBy also accepts SHA-1, so that such a certificate can be replaced.
func issuedBy(cert, ca *x509.Certificate) bool {
	return canSign(ca) && SignedBy(cert, ca)
}

func (a *Authority) requireKey() error {
	if a.Key != nil {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("key of CA %q is not available", a.Cert.Subject.CommonName),
		"pass it with --ca-key FILE")
}

// Sign returns a certificate for a request, followed by the intermediates. It is valid from an hour ago, and
// does not outlive any CA of the chain. A validity of 0 means a year. The caller decides whether the
// requester is entitled to the subject and the names.
func (a *Authority) Sign(csr *x509.CertificateRequest, now time.Time, validity time.Duration,
) ([]*x509.Certificate, error) {
	if err := cmp.Or(a.requireKey(), checkRequest(csr)); err != nil {
		return nil, err
	}
	leaf, above := requestedLeaf(csr), a.Certificates()
	leaf.Validity = cmp.Or(validity, certs.Validity)
	for _, ca := range above {
		if err := checkDates(ca, now); err != nil {
			return nil, fail.Refused(fmt.Errorf("CA %w", err),
				hint.F("check this machine's clock; if the CA has expired, run `{steward tls recover}` on each member"))
		}
		leaf.Validity = min(leaf.Validity, ca.NotAfter.Sub(now))
	}
	cert, err := leaf.Issue(a.Cert, a.Key, now)
	if err != nil {
		return nil, err
	}
	chain := append([]*x509.Certificate{cert}, slices.DeleteFunc(a.Certificates(), isRoot)...)
	// An adopted CA can have constraints on names and usages.
	if err := CheckAnswer(csr, chain, above[len(above)-1:], now); err != nil {
		return nil, fail.Refused(err, "use a CA whose constraints allow this certificate")
	}
	return chain, nil
}

func checkRequest(csr *x509.CertificateRequest) error {
	advice := hint.F("create a new request with `{steward tls csr}`")
	if err := cmp.Or(checkStrength(csr.PublicKey), csr.CheckSignature()); err != nil {
		return fail.Refused(fmt.Errorf("request for %q: %w", csr.Subject.CommonName, err), advice)
	}
	var constraints struct {
		IsCA bool `asn1:"optional"`
	}
	if hasExtension(csr, oidBasicConstraints, &constraints) && constraints.IsCA {
		return fail.Refused(fmt.Errorf("request for %q asks for a CA", csr.Subject.CommonName), advice)
	}
	return nil
}

// AnchorsOf returns the CAs of a bundle to which the signatures of a chain lead, whatever the dates.
func AnchorsOf(chain, bundle []*x509.Certificate) (all []*x509.Certificate) {
	for i, c := range chain {
		if i > 0 && (!c.IsCA || !SignedBy(chain[i-1], c)) {
			break
		}
		for _, ca := range bundle {
			if SignedBy(c, ca) {
				all = append(all, ca)
			}
		}
	}
	return all
}

// SignedBy reports whether ca's key has signed c, whatever the dates and constraints.
func SignedBy(c, ca *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, ca.RawSubject) &&
		ca.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// maxAuthorities bounds the search for a chain, which is quadratic.
const maxAuthorities = 64

// Adopt returns the CA among certs that has the key, with the chain above it. The order of certs does not
// matter. If key is nil, it returns the only CA that has issued none of the others. Of a CA and its
// renewals, it chooses the one that expires last.
func Adopt(certs []*x509.Certificate, key crypto.Signer) (*Authority, error) {
	cas := slices.DeleteFunc(slices.Clone(certs), func(c *x509.Certificate) bool { return !canSign(c) })
	if len(cas) == 0 || len(cas) > maxAuthorities {
		return nil, fail.New(fail.Usage, fmt.Errorf("%d CA certificates found", len(cas)),
			"pass the certificate of etcd's CA with --ca FILE")
	}
	slices.SortStableFunc(cas, func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) })
	fitting := slices.DeleteFunc(slices.Clone(cas), func(ca *x509.Certificate) bool {
		if key != nil {
			return !HasKey(ca, key.Public())
		}
		return slices.ContainsFunc(cas,
			func(c *x509.Certificate) bool { return !isRoot(c) && issuedBy(c, ca) })
	})
	differs := func(c *x509.Certificate) bool { return !HasKey(c, fitting[0].PublicKey) }
	switch {
	case len(fitting) == 0 && key != nil:
		return nil, fail.New(fail.Usage, fmt.Errorf("private key does not match CA %q",
			cas[0].Subject.CommonName), "pass the CA's key with --ca-key FILE")
	case len(fitting) == 0 || slices.ContainsFunc(fitting, differs):
		return nil, fail.New(fail.Usage, errors.New("several unrelated CAs found"),
			"pass a file with only one of them as --ca, or its key with --ca-key FILE")
	}
	a := &Authority{Cert: fitting[0], Key: key}
	for last := a.Cert; !isRoot(last); {
		i := slices.IndexFunc(cas, func(ca *x509.Certificate) bool {
			return issuedBy(last, ca) && !slices.Contains(a.Certificates(), ca)
		})
		if i < 0 {
			break
		}
		last, a.Chain = cas[i], append(a.Chain, cas[i])
	}
	return a, nil
}

// canSign also accepts a root of X.509 version 1, which has no extensions.
func canSign(c *x509.Certificate) bool {
	return c.IsCA && (c.KeyUsage == 0 || c.KeyUsage&x509.KeyUsageCertSign != 0) || c.Version < 3 && isRoot(c)
}
