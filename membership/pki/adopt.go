package pki

import (
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/internal/fail"
)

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
