package rollout

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"

	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

// clientRoles are the roles that connect to a client port. The first ones have the most permissions.
var clientRoles = []certfile.Role{certfile.Admin, certfile.APIServer, certfile.Daemon}

// access returns how this process reaches the members in any phase: it trusts the old CAs and the new one.
func (p *Part) access() probe.Access {
	a := p.site.Access
	a.Endpoints, a.Others = p.basis.Endpoints(p.secure.Load()), nil
	conf := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	if a.TLS != nil {
		conf.ServerName = a.TLS.ServerName
		if a.TLS.RootCAs != nil {
			conf.RootCAs = a.TLS.RootCAs.Clone()
		}
	}
	conf.RootCAs.AddCert(p.basis.Authority.Anchor())
	for _, bundle := range p.record.Bundles {
		for _, cert := range bundle {
			conf.RootCAs.AddCert(cert)
		}
	}
	conf.InsecureSkipVerify = p.basis.Unverified && !p.secure.Load() //nolint:gosec // only if the plan says so
	conf.GetClientCertificate = p.ownCertificate
	a.TLS = conf
	return a
}

// configuredCertificate returns the client certificate from the configuration or the flags; nil if none.
func (p *Part) configuredCertificate() *tls.Certificate {
	if conf := p.site.Access.TLS; conf != nil && conf.GetClientCertificate != nil {
		if cert,
			err := conf.GetClientCertificate(&tls.CertificateRequestInfo{}); err == nil && cert.Leaf != nil {
			return cert
		}
	}
	return nil
}

// ownCertificate returns the configured certificate, or one of the machine. It prefers one that the member
// can accept.
func (p *Part) ownCertificate(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	var all []*tls.Certificate
	if cert := p.configuredCertificate(); cert != nil {
		all = append(all, cert)
	}
	for _, role := range append(slices.Clone(clientRoles), certfile.Server) {
		if pair, ok := p.record.Layout.Of(role); ok {
			if cert, err := p.loadPair(pair); err == nil {
				all = append(all, &cert)
			}
		}
	}
	for _, cert := range all {
		if asked.SupportsCertificate(cert) == nil {
			return cert, nil
		}
	}
	return append(all, &tls.Certificate{})[0], nil
}

func (p *Part) loadPair(pair certfile.Pair) (tls.Certificate, error) {
	m := p.site.Control.Machine
	return rootdir.KeyPair(m.Path(pair.Cert), m.Path(pair.Key))
}

// tlsAs returns the configuration of a client that shows a pair and trusts the new CA alone.
func (p *Part) tlsAs(pair certfile.Pair) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: pki.Pool(p.basis.Authority.Anchor()),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			cert, err := p.loadPair(pair)
			return &cert, err
		},
	}
}

// survey returns the cluster as it is now. It refuses if anything but the plan has changed the members.
func (j *job) survey(ctx context.Context) (*membership.Cluster, error) {
	v, err := probe.Look(ctx, j.access(), probe.Options{GivenOnly: true})
	if err != nil {
		return nil, err
	}
	c, err := membership.Read(v)
	if err != nil {
		return nil, err
	}
	return c, j.basis.Outdated(c, j.Undoing)
}
