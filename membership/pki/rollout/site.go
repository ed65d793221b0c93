package rollout

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/membership/rolling"
)

// A Site is a machine that takes part in a plan.
type Site struct {
	Control *control.Control
	// Daemon tells which files stewardd uses.
	Daemon certfile.DaemonClusters
	// Access has the configured user and certificates. The endpoints come from the plan.
	Access probe.Access
	// Sign answers the requests of all machines. Only the plan's signer calls it.
	Sign Signer
	// Confirm reports whether a person confirms a statement about the clients that were just listed.
	Confirm func(ctx context.Context, s Statement) (bool, error)
	// Ignored are the addresses of clients that may be locked out.
	Ignored []netip.Addr
	Say     func(format string, a ...any)
	Pace    Pace // zero: the normal one
}

// Pace has the intervals of a plan.
type Pace struct {
	Poll time.Duration
	// Settle is how long a restarted etcd must survive. It reports READY before it loads its client files.
	Settle time.Duration
	// Start is how long a restarted etcd or API server may take until it serves.
	Start time.Duration
}

var normalPace = Pace{Poll: 200 * time.Millisecond, Settle: 3 * time.Second, Start: 2 * time.Minute}

// PartyOf returns the party that a machine executes: that of its member, as the WAL identifies it, else its
// host name if that is among apiServers, else the operator's.
func PartyOf(m *host.Machine, cluster membership.ID, members []Member, apiServers []string) string {
	for _, member := range members {
		if rolling.EtcdOf(m, cluster, member.ID) != nil {
			return member.Party()
		}
	}
	if name := HostParty(m.Hostname); slices.Contains(apiServers, name) {
		return name
	}
	return membership.Operator
}

// Survey returns the view for a new plan. With unverified, it accepts any server certificate.
func (s *Site) Survey(ctx context.Context, unverified bool, o probe.Options) (*probe.View, error) {
	a := s.Access
	if unverified {
		a.TLS = cmp.Or(a.TLS.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
		a.TLS.InsecureSkipVerify = true //nolint:gosec // the caller asks for it
	}
	v, err := probe.Settled(ctx, a, o)
	if err != nil {
		return nil, err
	}
	for _, answer := range v.Answers {
		switch shown := answer.Certificates; {
		case answer.Err == nil || len(shown) == 0:
		case !unverified && bytes.Equal(shown[0].RawIssuer, shown[0].RawSubject):
			return nil, fail.Refused(fmt.Errorf("%s has a self-signed certificate, as from --auto-tls",
				answer.Endpoint), hint.F("{steward tls enable --insecure-skip-tls-verify}"))
		case v.At.After(shown[0].NotAfter):
			return nil, fail.Refused(fmt.Errorf("the certificate of %s has expired", answer.Endpoint),
				hint.F("restart nothing; run: {steward tls recover}"))
		}
	}
	return v, nil
}

// Enabled reports whether all members serve only https, and this machine's member demands certificates on
// all its ports.
func (s *Site) Enabled(ctx context.Context, c *membership.Cluster) (enabled bool) {
	for _, m := range c.Members {
		urls := slices.Concat(m.PeerURLs, m.ClientURLs)
		if e := rolling.EtcdOf(s.Control.Machine, c.ID, m.ID); e != nil {
			urls = slices.Concat(urls, e.URLs("listen-client-urls"), e.URLs("listen-peer-urls"))
			enabled = e.Value("trusted-ca-file") != "" && e.Value("peer-trusted-ca-file") != ""
		}
		if slices.ContainsFunc(urls, func(u string) bool { return HTTPS(u) != u }) {
			return false
		}
	}
	for _, m := range c.Members { // a plan may have been closed in its last phase
		if m.Answer != nil && enabled {
			a := probe.Access{Endpoints: []string{strings.Replace(m.Answer.Endpoint, "https:", "http:", 1)}}
			v, err := probe.Look(ctx, a, probe.Options{GivenOnly: true})
			enabled = err == nil && v.Answers[0].Err != nil
		}
	}
	return enabled
}

// Check returns an error if this machine cannot execute a party of a plan. It changes nothing.
func (s *Site) Check(p *plan.Plan, party string) error {
	b, err := BasisOf(p)
	if err != nil {
		return err
	}
	m, err := s.detect(b, party)
	if err == nil {
		_, err = m.inspect()
	}
	return err
}

// Run executes the party as [rolling.Party.Run] does.
func (p *Part) Run(ctx context.Context) error {
	return rolling.Party{Runner: p.runner, Plan: p.plan, Poll: p.pace.Poll, Say: p.site.Say}.Run(ctx, p.party)
}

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
