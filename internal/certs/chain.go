package certs

import (
	"crypto/x509"
	"encoding/pem"
	"iter"
	"time"
)

// Blocks yields the PEM blocks of a text. Like etcd, it skips those that are damaged.
func Blocks(text []byte) iter.Seq[*pem.Block] {
	return func(yield func(*pem.Block) bool) {
		for block, rest := pem.Decode(text); block != nil && yield(block); {
			block, rest = pem.Decode(rest)
		}
	}
}

// Parse returns the certificates of a PEM text in their order, and skips other blocks. If one is
// invalid, it returns those before it with the error.
func Parse(text []byte) (all []*x509.Certificate, _ error) {
	for block := range Blocks(text) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return all, err
		}
		all = append(all, cert)
	}
	return all, nil
}

// Pool returns a pool of certificates. It is never nil, which would mean the system's CAs.
func Pool(certs ...*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range certs {
		pool.AddCert(cert)
	}
	return pool
}

// Verify checks a chain as crypto/tls does in a handshake, except for the host name. It returns the paths to
// the roots. The chain has at least its leaf, which comes first. Nil roots are the system's CAs.
func Verify(chain []*x509.Certificate, roots *x509.CertPool, now time.Time, usage x509.ExtKeyUsage,
) ([][]*x509.Certificate, error) {
	return chain[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: Pool(chain[1:]...), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{usage},
	})
}
