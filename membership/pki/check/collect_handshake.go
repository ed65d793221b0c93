package check

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"

	"etcd-steward/internal/probe"
)

// A pair is a certificate and its key.
type pair struct{ cert, key File }

// certificate returns nil if the pair does not load.
func (p pair) certificate() *tls.Certificate {
	c, err := tls.X509KeyPair(p.cert.Data, p.key.Data)
	if err != nil {
		return nil
	}
	return &c
}

// A dial says how a probe is made.
type dial struct {
	pair
	gateway string // the gateway's certificate, if the gateway is probed
}

// planProbes returns a probe for each https URL, which probeAll fills in. Roles share equal ones.
func (c *collector) planProbes(d dial, urls ...string) (all []*Probe) {
	if c.Handshakes == 0 {
		return nil
	}
	for _, u := range withScheme("https", urls) {
		p := &Probe{URL: u}
		for planned, other := range c.dials {
			if planned.URL == u && other.cert.Path == d.cert.Path && other.key.Path == d.key.Path &&
				other.gateway == d.gateway {
				p = planned
			}
		}
		c.dials[p], all = d, append(all, p)
	}
	return all
}

// probeAll makes the probes of all roles at once, and returns the roles.
func (c *collector) probeAll(ctx context.Context) []Role {
	var wg sync.WaitGroup
	for p, d := range c.dials {
		if slices.ContainsFunc(c.roles, func(r Role) bool { return slices.Contains(r.Probes, p) }) {
			wg.Go(func() { d.probeListener(ctx, probe.EndpointAccess{Timeout: c.Handshakes}, p) })
		}
	}
	wg.Wait()
	for _, r := range c.roles {
		// Behind NAT, peers see another address than the route's. Their answer overrides the prediction.
		if len(r.Probes) > 0 && len(r.Verifiers) > 0 &&
			!slices.ContainsFunc(r.Probes, func(p *Probe) bool { return p.Outcome != Accepted }) {
			r.Verifiers[0].Sources = nil
		}
	}
	return c.roles
}

func (d dial) probeListener(ctx context.Context, a probe.EndpointAccess, p *Probe) {
	shown := new(tls.Certificate)
	if own := d.certificate(); own != nil {
		shown, p.Shown = own, d.cert.Path
	}
	a.TLS = &tls.Config{
		InsecureSkipVerify: true, //nolint:gosec // the certificates are judged afterwards; no secret is sent
		GetClientCertificate: func(r *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			p.Asked, p.Trusted = true, r.AcceptableCAs
			return shown, nil
		},
	}
	e, err := a.Parse(p.URL)
	if err != nil {
		p.Err = err
		return
	}
	p.Served, p.Err = a.Handshake(ctx, e)
	switch op, isOp := errors.AsType[*net.OpError](p.Err); {
	case p.Err == nil:
		p.Outcome = Accepted
	case isOp && (op.Op == "dial" || op.Timeout()), errors.Is(p.Err, context.DeadlineExceeded),
		ctx.Err() != nil:
		p.Outcome = Unreachable
	case len(p.Served) > 0:
		p.Outcome = Rejected
	default:
		p.Outcome, a.TLS = NoHandshake, nil
		if isOp && op.Op == "remote error" { // a TLS alert: a port with both schemes must not hide it
			break
		}
		if _, err := a.Handshake(ctx, probe.Endpoint{Addr: e.Addr}); err == nil {
			p.Outcome = NoTLS
		}
	}
	if d.gateway != "" {
		if p.Shown = ""; p.Outcome == Accepted { // otherwise this says nothing about the gateway
			ctx, cancel := context.WithTimeout(ctx, a.Bound())
			defer cancel()
			p.Shown = d.gateway
			p.Outcome, p.Err = askGateway(ctx, p.URL, shown)
		}
	}
}

// askGateway counts one key through the gateway. The read is serializable, so it needs no quorum.
func askGateway(ctx context.Context, url string, shown *tls.Certificate) (Outcome, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/v3/kv/range",
		strings.NewReader(`{"key":"AA==","serializable":true,"count_only":true}`))
	if err != nil {
		return Unreachable, err
	}
	transport := http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true, //nolint:gosec // as in probeListener
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return shown, nil
		},
	}}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return Unreachable, err
	}
	_ = res.Body.Close()
	switch res.StatusCode {
	case http.StatusOK:
		return Accepted, nil
	case http.StatusServiceUnavailable:
		return Rejected, errors.New("the gateway answers with status 503")
	}
	return NoHandshake, nil // with authentication, etcd refuses the request before the gateway sees it
}
