package probe

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"etcd-steward/internal/certs"
	"etcd-steward/internal/rootdir"
)

// ReadCertificates returns the certificates of a PEM file, in order. It skips everything else.
func ReadCertificates(path string) (all []*x509.Certificate, err error) {
	text, err := rootdir.ReadNamed(path, rootdir.MaxPEM)
	if err != nil {
		return nil, fmt.Errorf("read certificates: %w", err)
	}
	if all, err = certs.Parse(text); err != nil {
		return all, fmt.Errorf("read certificates of %s: %w", path, err)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("read certificates of %s: no certificate in PEM", path)
	}
	return all, nil
}

// clientCertificates returns what a client with this configuration shows to servers, leaf first.
func clientCertificates(conf *tls.Config) (all []*x509.Certificate) {
	if conf == nil {
		return nil
	}
	var pair *tls.Certificate
	switch {
	case conf.GetClientCertificate != nil:
		pair, _ = conf.GetClientCertificate(&tls.CertificateRequestInfo{})
	case len(conf.Certificates) > 0:
		pair = &conf.Certificates[0]
	}
	if pair == nil {
		return nil
	}
	for _, der := range pair.Certificate {
		if c, err := x509.ParseCertificate(der); err == nil {
			all = append(all, c)
		}
	}
	return all
}
